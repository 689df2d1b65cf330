import { Skeleton, Text } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { deleteMany, withoutReplacedMarkers } from "../../s3/delete_all";
import { hidingMarkers } from "../../s3/deleted";
import { listBelow, type ObjectEntry } from "../../s3/objects";
import { ActionModal } from "../../ui/action_modal";
import { ErrorNotice } from "../../ui/error_notice";
import { formatCount, formatDate, plural } from "../../ui/format";
import { MARKERS_MAX, reportRestored } from "./undo_deletion";
import type { Entry } from "./use_listing";

interface RestoreDeletedProps {
  bucket: string;
  /** Folders, and the delete markers of objects. */
  entries: Entry[];
  /** Some were restored, and others were not. */
  onChange: () => void;
  onDone: () => void;
  onClose: () => void;
}

/** For each deleted object, the markers that hide it. */
async function findDeleted(bucket: string, folders: string[], signal: AbortSignal): Promise<ObjectEntry[][]> {
  const found = [];
  for (const prefix of folders) {
    for await (const markers of hidingMarkers(listBelow({ bucket, prefix, withVersions: true, signal }))) {
      if (found.push(markers) > MARKERS_MAX)
        throw new Error(`More than ${formatCount(MARKERS_MAX)} objects are deleted. Use “Rewind” for so many.`);
    }
  }
  return found;
}

/** Brings back the deleted objects of folders. Only the delete markers that the dialog has counted are removed. */
export function RestoreDeleted({ bucket, entries, onChange, onDone, onClose }: RestoreDeletedProps) {
  const folders = entries.flatMap(entry => ("folder" in entry ? [entry.folder] : []));
  const { data, error } = useQuery({
    queryKey: ["deleted objects", bucket, folders],
    queryFn: ({ signal }) => findDeleted(bucket, folders, signal),
    gcTime: 0,
    staleTime: Infinity,
    meta: { isFixed: true },
  });
  const deleted = [...entries.flatMap(entry => ("object" in entry ? [[entry.object]] : [])), ...(data ?? [])];
  const newest = deleted.flatMap(markers => markers.slice(0, 1));
  const restore = async () => {
    try {
      await deleteMany(bucket, await withoutReplacedMarkers(bucket, deleted.flat()));
    } finally {
      onChange();
    }
    await reportRestored({ bucket, markers: newest, folders });
    onDone();
  };
  return (
    <ActionModal
      title={`Restore ${plural(folders.length, "folder")}?`}
      action="Restore"
      isDisabled={!data || deleted.length === 0}
      onConfirm={restore}
      onClose={onClose}
    >
      {error && <ErrorNotice error={error} what="find the deleted objects" />}
      {!data && !error && <Skeleton h={40} />}
      {data && (
        <Text size="sm" role="status">
          {describe(newest)}
        </Text>
      )}
    </ActionModal>
  );
}

function describe(markers: ObjectEntry[]): string {
  if (markers.length === 0) return "No object there is deleted.";
  const times = markers.map(marker => marker.modified.getTime()).sort((one, other) => one - other);
  const [first, last] = [times[0], times.at(-1)].map(unixMs => formatDate(new Date(unixMs ?? 0)));
  const back = `${plural(markers.length, "object comes", "objects come")} back in the newest version`;
  return first === last
    ? `${back}, deleted ${first}.`
    : `${back}, deleted between ${first} and ${last}. To leave out earlier deletions, use “Rewind” instead.`;
}
