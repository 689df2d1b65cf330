import { Checkbox, Text } from "@mantine/core";
import { notifications } from "@mantine/notifications";
import { useState } from "react";
import { type DeletionProgress, deleteAll, deleteMany, failureText, withoutReplacedMarkers } from "../../s3/delete_all";
import type { DeleteMarker } from "../../s3/objects";
import { usePromisedVersioning } from "../../s3/queries";
import { ActionModal } from "../../ui/action_modal";
import { messageOf } from "../../ui/errors";
import { plural } from "../../ui/format";
import { useClosed } from "../../ui/use_closed";
import { MARKERS_MAX, offerUndo } from "./undo_deletion";
import type { Entry } from "./use_listing";

interface DeleteEntriesProps {
  bucket: string;
  entries: Entry[];
  /** Some were deleted, and others were not. */
  onChange: () => void;
  onDone: () => void;
  onClose: () => void;
}

export function DeleteEntries({ bucket, entries, onChange, onDone, onClose }: DeleteEntriesProps) {
  const versioning = usePromisedVersioning(bucket);
  const [withVersions, setWithVersions] = useState(false);
  const [deleted, setDeleted] = useState<number>();
  const isClosed = useClosed();
  const folders = entries.flatMap(entry => ("folder" in entry ? [entry.folder] : []));
  const objects = entries.flatMap(entry => ("object" in entry ? [entry.object] : []));
  const hasMarkers = objects.some(object => object.isDeleteMarker);
  const isRestorable = versioning.data === "enabled" && !objects.some(object => object.versionId);

  const confirm = async () => {
    await versioning.recheck();
    let count = 0;
    const markers: DeleteMarker[] = [];
    const failed = { count: 0, example: "" };
    const progress: DeletionProgress = {
      onFailed: errors => {
        failed.count += errors.length;
        failed.example ||= errors[0] ?? "";
      },
      onDeleted: (more, made) => {
        count += more;
        if (count <= MARKERS_MAX) markers.push(...made);
        setDeleted(count);
      },
      isCancelled: () => isClosed.current,
    };
    const left = [...folders];
    try {
      await deleteMany(bucket, await withoutReplacedMarkers(bucket, objects), progress);
      for (const prefix of folders) {
        await deleteAll({ bucket, prefix, withVersions }, progress);
        left.shift();
      }
      if (failed.count > 0) throw new Error(failureText(failed.count, failed.example));
    } catch (error) {
      if (count === 0) throw error;
      const unfinished = left.length > 0 ? ` These folders are not deleted: ${left.join(", ")}` : "";
      // The dialog closes, because a second attempt would add a second delete marker to the deleted objects.
      notifications.show({ message: messageOf(error) + unfinished, color: "red", autoClose: false });
    }
    onDone();
    if (count <= MARKERS_MAX) offerUndo({ bucket, markers, folders }, onChange);
  };
  const what = [folders.length && plural(folders.length, "folder"), objects.length && plural(objects.length, "object")];
  return (
    <ActionModal
      title={`Delete ${what.filter(Boolean).join(" and ")}?`}
      action="Delete"
      isDangerous
      isStoppable
      onConfirm={() =>
        confirm().catch(error => {
          onChange();
          throw error;
        })
      }
      onClose={onClose}
    >
      <Text size="sm">
        {folders.length > 0 && "Everything in the folders is deleted, too. "}
        {isRestorable && !withVersions ? "Old versions are kept and can be restored." : "This cannot be undone."}
        {hasMarkers && " If you delete an entry marked “deleted”, the newest remaining version is shown again."}
      </Text>
      {folders.length > 0 && versioning.data !== "off" && versioning.data && (
        <Checkbox
          label="Delete all versions in the folders"
          checked={withVersions}
          onChange={event => setWithVersions(event.currentTarget.checked)}
        />
      )}
      {deleted !== undefined && (
        <Text size="sm" role="status">
          {plural(deleted, "object")} deleted. Closing this dialog stops it.
        </Text>
      )}
    </ActionModal>
  );
}
