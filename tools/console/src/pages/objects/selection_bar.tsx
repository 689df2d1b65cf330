import { Button, Group, Text } from "@mantine/core";
import { lazy, Suspense, useState } from "react";
import { useBucketRights } from "../../admin/queries";
import { deleteMany, withoutReplacedMarkers } from "../../s3/delete_all";
import { snapshotOfBucket } from "../../s3/names";
import { Download, FolderInput, Trash2, Undo2, X } from "../../ui/icons";
import { useAction } from "../../ui/use_action";
import { outermost } from "./arrange";
import { DeleteEntries } from "./delete_entries";
import { download, downloadFolder } from "./download";
import { RestoreDeleted } from "./restore_deleted";
import { SelectionSize } from "./selection_size";
import { reportRestored } from "./undo_deletion";
import type { Entry } from "./use_listing";

const TransferEntries = lazy(() => import("./transfer_entries"));

/** Browsers ask before they save several files. */
const DOWNLOADS_MAX = 20;

interface SelectionBarProps {
  bucket: string;
  prefix: string;
  selected: Entry[];
  /** Whether the entries are those of a time in the past. Their objects can only be downloaded. */
  isPast: boolean;
  /** Whether versions and deleted objects are listed. A folder may then have only deleted objects. */
  withVersions: boolean;
  /** Some were changed, and others were not. */
  onChange: () => void;
  onDone: () => void;
  onClear: () => void;
}

type DialogKind = "transfer" | "delete" | "restore";

/** What can be done with the selected entries of a folder. A dialog keeps its entries while its work changes the list. */
export function SelectionBar(props: SelectionBarProps) {
  const { bucket, prefix, selected, onChange, onDone } = props;
  const [dialog, setDialog] = useState<{ kind: DialogKind; entries: Entry[] }>();
  const dialogProps = { bucket, onChange, onDone, onClose: () => setDialog(undefined) };
  return (
    <>
      {selected.length > 0 && <Actions {...props} onOpen={(kind, entries) => setDialog({ kind, entries })} />}
      {dialog?.kind === "transfer" && (
        <Suspense>
          <TransferEntries {...dialogProps} entries={dialog.entries} prefix={prefix} />
        </Suspense>
      )}
      {dialog?.kind === "restore" && <RestoreDeleted {...dialogProps} entries={dialog.entries} />}
      {dialog?.kind === "delete" && <DeleteEntries {...dialogProps} entries={dialog.entries} />}
    </>
  );
}

function Actions(props: SelectionBarProps & { onOpen: (kind: DialogKind, entries: Entry[]) => void }) {
  const { bucket, prefix, selected, isPast, withVersions, onChange, onDone, onClear, onOpen } = props;
  const entries = outermost(selected);
  const mayDelete = useBucketRights(bucket, prefix).mayDelete && !isPast;
  const objects = entries.flatMap(entry => ("object" in entry ? [entry.object] : []));
  const hasFolders = objects.length < entries.length;
  const isRestorable = withVersions && objects.every(one => one.isDeleteMarker && one.isLatest);
  const hasVersions = objects.some(object => object.versionId);
  // The size and the zip file of a folder would be those of the present.
  const hasPastFolders = isPast && hasFolders;
  const save = useAction({
    mutationFn: async () => {
      for (const entry of entries) {
        if ("folder" in entry) await downloadFolder(bucket, entry.folder);
        else download({ bucket, key: entry.object.key, versionId: entry.object.versionId });
      }
    },
  });
  const restore = useAction({
    mutationFn: async () => {
      await deleteMany(bucket, await withoutReplacedMarkers(bucket, objects));
      await reportRestored({ bucket, markers: objects });
    },
    onSuccess: onDone,
    onError: onChange,
  });
  const button = { size: "compact-sm", variant: "light" } as const;
  return (
    <Group px="md" pb="sm" gap="sm">
      {hasPastFolders ? (
        <Text size="sm">Open a folder to download its former objects, or to restore it.</Text>
      ) : (
        <SelectionSize bucket={bucket} count={selected.length} entries={entries} />
      )}
      {entries.length <= DOWNLOADS_MAX && !hasPastFolders && !objects.some(object => object.isDeleteMarker) && (
        <Button
          {...button}
          leftSection={<Download size={14} />}
          title="A folder becomes a zip file"
          loading={save.isPending}
          onClick={() => save.mutate()}
        >
          Download
        </Button>
      )}
      {isRestorable && mayDelete && (
        <Button
          {...button}
          leftSection={<Undo2 size={14} />}
          loading={restore.isPending}
          onClick={() => (hasFolders ? onOpen("restore", entries) : restore.mutate())}
        >
          Restore
        </Button>
      )}
      {/* A copy of an old version would be the current one. */}
      {!hasVersions && !isPast && (
        <Button {...button} leftSection={<FolderInput size={14} />} onClick={() => onOpen("transfer", entries)}>
          {snapshotOfBucket(bucket) ? "Copy…" : "Copy or move…"}
        </Button>
      )}
      {mayDelete && (
        <Button {...button} color="red" leftSection={<Trash2 size={14} />} onClick={() => onOpen("delete", entries)}>
          Delete
        </Button>
      )}
      <Button {...button} variant="subtle" color="gray" leftSection={<X size={14} />} onClick={onClear}>
        Clear selection
      </Button>
    </Group>
  );
}
