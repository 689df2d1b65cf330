import { Autocomplete, SegmentedControl, Text, TextInput } from "@mantine/core";
import { notifications } from "@mantine/notifications";
import { useState } from "react";
import { confirmExposure } from "../../policy/exposure";
import { transferAll } from "../../s3/move";
import { bucketNameProblem, snapshotOfBucket } from "../../s3/names";
import { useBuckets, usePromisedVersioning } from "../../s3/queries";
import { ActionModal } from "../../ui/action_modal";
import { baseName, plural } from "../../ui/format";
import { useClosed } from "../../ui/use_closed";
import { keyOf } from "./arrange";
import { folderAndName, folderPrefix, leadsNowhere, nameProblem, newNames } from "./new_names";
import type { Entry } from "./use_listing";

interface TransferEntriesProps {
  bucket: string;
  /** The folder that they are in. */
  prefix: string;
  entries: Entry[];
  /** Some were moved, and others were not. */
  onChange: () => void;
  onDone: () => void;
  onClose: () => void;
}

/** Copies or moves entries to another folder or bucket. A single one can also get another name. */
export default function TransferEntries(props: TransferEntriesProps) {
  const { bucket, prefix, entries, onChange, onDone, onClose } = props;
  const [single] = entries.length === 1 ? entries : [];
  // Nothing can be moved out of a snapshot, or copied into it.
  const snapshot = snapshotOfBucket(bucket);
  const [isMove, setMove] = useState(!snapshot);
  const [toBucket, setToBucket] = useState(snapshot?.bucket ?? bucket);
  // A search also finds entries in subfolders.
  const present = single ? folderAndName(single) : { folder: prefix, name: undefined };
  const [folder, setFolder] = useState(present.folder);
  const [name, setName] = useState(present.name);
  const problem = name === undefined ? undefined : nameProblem(name);
  const [done, setDone] = useState<number>();
  const buckets = useBuckets();
  const versioning = usePromisedVersioning(bucket);
  const isClosed = useClosed();
  const { from, to } = newNames(entries, prefix, folderPrefix(folder, present.folder), name);
  const nowhere = toBucket === bucket ? leadsNowhere(entries, { from, to }) : undefined;
  const participle = isMove ? "moved" : "copied";

  const confirm = async () => {
    if (isMove) await versioning.recheck();
    const paths = entries
      .map(keyOf)
      .map(key => ({ from: key, to: to + key.slice(from.length), isPrefix: key.endsWith("/") }));
    await confirmExposure({ bucket, toBucket, isMove, paths });
    let count = 0;
    setDone(undefined);
    const folders = entries.flatMap(entry => ("folder" in entry ? [entry.folder] : []));
    const objects = entries.flatMap(entry => ("object" in entry ? [entry.object] : []));
    await transferAll(folders, objects, {
      isMove,
      bucket,
      from,
      to: { bucket: toBucket, prefix: to },
      onDone: () => setDone(++count),
      isCancelled: () => isClosed.current,
    });
    if (isClosed.current) return onChange();
    notifications.show({ message: `${plural(count, "object")} ${participle}.`, color: "green" });
    onDone();
  };
  return (
    <ActionModal
      title={`${snapshot ? "Copy" : "Copy or move"} ${single ? baseName(keyOf(single)) : plural(entries.length, "entry", "entries")}`}
      action={isMove ? "Move" : "Copy"}
      isStoppable
      isDisabled={problem !== undefined || Boolean(bucketNameProblem(toBucket)) || nowhere !== undefined}
      onConfirm={() =>
        confirm().catch(error => {
          onChange();
          throw error;
        })
      }
      onClose={onClose}
    >
      {!snapshot && (
        <SegmentedControl
          aria-label="What to do"
          value={isMove ? "move" : "copy"}
          onChange={value => setMove(value === "move")}
          data={[
            { value: "move", label: "Move" },
            { value: "copy", label: "Copy" },
          ]}
        />
      )}
      <Autocomplete
        label="To the bucket"
        data={buckets.data?.map(found => found.name) ?? []}
        value={toBucket}
        onChange={setToBucket}
      />
      <TextInput
        label="Folder"
        placeholder="The top level of the bucket"
        value={folder}
        error={nowhere === "inside" && "A folder cannot be in itself."}
        onChange={event => setFolder(event.currentTarget.value)}
      />
      {name !== undefined && (
        <TextInput
          label="Name"
          value={name}
          error={problem}
          onChange={event => setName(event.currentTarget.value)}
          autoComplete="off"
          data-autofocus
        />
      )}
      <Text size="sm" c="dimmed">
        Existing objects are not replaced. An equal object with the new name can count as the copy.
        {isMove && versioning.data === "enabled" && " Old versions stay where they are."}
        {isMove &&
          versioning.data === "suspended" &&
          " In a move to another bucket, old versions that were written while versioning was off are deleted permanently."}
      </Text>
      {done !== undefined && (
        <Text size="sm" role="status">
          {plural(done, "object")} {participle}. Closing this dialog stops it.
        </Text>
      )}
    </ActionModal>
  );
}
