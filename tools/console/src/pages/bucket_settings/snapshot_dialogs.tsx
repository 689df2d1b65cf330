import { Text, TextInput } from "@mantine/core";
import { useState } from "react";
import { getSnapshots, removeOlderSnapshots, removeSnapshot, takeSnapshot } from "../../admin/client";
import type { SnapshotInfo, SnapshotSchedule } from "../../admin/types";
import { forkBucket } from "../../s3/buckets";
import { ActionModal } from "../../ui/action_modal";
import { checkUnchanged } from "../../ui/draft";
import { formatDate, plural } from "../../ui/format";

export interface DialogProps {
  bucket: string;
  snapshot: SnapshotInfo;
  onClose: () => void;
}

/** The dialog covers the row that was chosen. */
export function Chosen({ snapshot: { name, createdUnixMs } }: { snapshot: SnapshotInfo }) {
  return (
    <Text size="sm" fw={500} style={{ overflowWrap: "anywhere" }}>
      {name || "Without a name"}, taken {formatDate(new Date(createdUnixMs))}
    </Text>
  );
}

export function TakeSnapshot({ bucket, onClose }: Omit<DialogProps, "snapshot">) {
  const [name, setName] = useState("");
  return (
    <ActionModal
      title={`Take a snapshot of ${bucket}`}
      action="Take"
      onConfirm={() => takeSnapshot(bucket, name.trim())}
      onClose={onClose}
    >
      <TextInput
        label="Name"
        description="Optional."
        value={name}
        onChange={event => setName(event.currentTarget.value)}
        data-autofocus
      />
    </ActionModal>
  );
}

export function ForkSnapshot({ bucket, snapshot, onClose }: DialogProps) {
  const [name, setName] = useState("");
  return (
    <ActionModal
      title={`Fork ${bucket}`}
      action="Create fork"
      isDisabled={!name.trim()}
      onConfirm={() => forkBucket(name.trim(), bucket, snapshot.version)}
      onClose={onClose}
    >
      <Chosen snapshot={snapshot} />
      <Text size="sm">
        A new bucket begins with the objects of this snapshot. Neither sees later writes to the other.
      </Text>
      <TextInput
        label="Name of the new bucket"
        value={name}
        onChange={event => setName(event.currentTarget.value)}
        data-autofocus
      />
    </ActionModal>
  );
}

export function RemoveSnapshot({ bucket, snapshot, onClose }: DialogProps) {
  return (
    <ActionModal
      title="Remove this snapshot?"
      action="Remove snapshot"
      isDangerous
      onConfirm={() => removeSnapshot(bucket, snapshot.version)}
      onClose={onClose}
    >
      <Chosen snapshot={snapshot} />
      <Text size="sm">Objects that only this snapshot holds are gone for good.</Text>
    </ActionModal>
  );
}

interface RemoveOlderProps extends Omit<DialogProps, "snapshot"> {
  schedule: SnapshotSchedule;
  /** The scheduled snapshots, the oldest first. */
  scheduled: SnapshotInfo[];
}

export function RemoveOlderSnapshots({ bucket, schedule, scheduled, onClose }: RemoveOlderProps) {
  const older = scheduled.slice(0, -schedule.keep).filter(snapshot => snapshot.forks.length === 0);
  const newest = older.at(-1);
  const remove = async () => {
    checkUnchanged(schedule, (await getSnapshots(bucket)).schedule);
    await removeOlderSnapshots(bucket, schedule);
  };
  return (
    <ActionModal
      title={`Keep only the newest ${plural(schedule.keep, "scheduled snapshot")}?`}
      action="Remove older snapshots"
      isDangerous
      onConfirm={remove}
      onClose={onClose}
    >
      {newest && (
        <Text size="sm" fw={500}>
          This removes {plural(older.length, "snapshot")}, taken until {formatDate(new Date(newest.createdUnixMs))}.
        </Text>
      )}
      <Text size="sm">
        From now on, the present schedule alone decides which snapshots stay. Objects that only removed snapshots hold
        are gone for good.
      </Text>
    </ActionModal>
  );
}
