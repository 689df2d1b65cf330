import { List, ScrollArea, Text, TextInput } from "@mantine/core";
import { useDebouncedValue } from "@mantine/hooks";
import { notifications } from "@mantine/notifications";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { describeRestored, type Restored, restorePages } from "../../admin/snapshot_restore";
import type { KeyChange } from "../../admin/types";
import { ActionModal } from "../../ui/action_modal";
import { ErrorNotice } from "../../ui/error_notice";
import { formatCount } from "../../ui/format";
import { useClosed } from "../../ui/use_closed";
import { Chosen, type DialogProps } from "./snapshot_dialogs";

/** The time from the last keystroke to the start of the dry run. */
const TYPING_PAUSE_MS = 400;
const VERBS: Record<KeyChange, string> = { added: "delete", changed: "replace", deleted: "restore" };

/** A restore can only be started when the dry run for the typed key or folder is shown, and does only what that has counted. */
export function RestoreSnapshot({ bucket, snapshot, onClose }: DialogProps) {
  const [typed, setTyped] = useState("");
  const [prefix] = useDebouncedValue(typed, TYPING_PAUSE_MS);
  const [progress, setProgress] = useState<Restored>();
  const isClosed = useClosed();
  const range = { snapshot: snapshot.version, prefix };
  const dryRun = useQuery({
    queryKey: ["snapshot dry run", bucket, range],
    queryFn: async ({ signal }) => {
      let sum: Restored | undefined;
      for await (sum of restorePages(bucket, range)) signal.throwIfAborted();
      return sum;
    },
    gcTime: 0,
    staleTime: Infinity,
    meta: { isFixed: true },
  });
  const plan = typed === prefix && !dryRun.isFetching && !dryRun.error ? dryRun.data : undefined;
  const restore = async () => {
    if (!plan) return;
    let sum: Restored | undefined;
    try {
      for await (sum of restorePages(bucket, range, plan)) {
        if (isClosed.current) break;
        setProgress(sum);
      }
    } catch (error) {
      void dryRun.refetch();
      throw error;
    } finally {
      setProgress(undefined);
      if (sum) {
        const message = `${sum.isComplete ? "" : "The restore was stopped before its end. "}${describeRestored(sum, false)}`;
        notifications.show({ message, color: sum.isComplete && !sum.failed ? "green" : "red", autoClose: false });
      }
    }
  };
  return (
    <ActionModal
      title={`Restore ${bucket} to this snapshot?`}
      action="Restore objects"
      size="lg"
      isDangerous
      isStoppable
      isDisabled={!plan?.changes.length}
      confirmation={bucket}
      onConfirm={restore}
      onClose={onClose}
    >
      <Chosen snapshot={snapshot} />
      <Text size="sm">
        Objects that have changed since are replaced, and those that were added are deleted. To be able to undo it, take
        another snapshot first.
      </Text>
      <TextInput
        label="Only this key or folder"
        value={typed}
        onChange={event => setTyped(event.currentTarget.value)}
      />
      {dryRun.error ? (
        <ErrorNotice error={dryRun.error} what="count the changes" retry={dryRun.refetch} />
      ) : (
        <Text size="sm" fw={500} role="status" style={{ overflowWrap: "anywhere" }}>
          {progress
            ? `${describeRestored(progress, false)} Closing this dialog stops the restore.`
            : plan
              ? describeRestored(plan, true)
              : "Counting the changes…"}
        </Text>
      )}
      {plan && !progress && <PlannedChanges plan={plan} />}
    </ActionModal>
  );
}

function PlannedChanges({ plan: { changes, restored, deleted } }: { plan: Restored }) {
  if (changes.length === 0) return null;
  const others = restored + deleted - changes.length;
  return (
    <ScrollArea.Autosize mah={200} type="auto" viewportProps={{ tabIndex: 0 }}>
      <List size="sm" aria-label="Changes" style={{ overflowWrap: "anywhere" }}>
        {changes.map(({ key, change }) => (
          <List.Item key={key}>
            {VERBS[change]} {key}
          </List.Item>
        ))}
        {others > 0 && <List.Item>and {formatCount(others)} more</List.Item>}
      </List>
    </ScrollArea.Autosize>
  );
}
