import { Button, Checkbox, Group, List, Loader, Stack, Text } from "@mantine/core";
import { useEffect, useRef, useState } from "react";
import { progressOf, stateOf } from "../../admin/batch_jobs";
import { changeBatchJob, startRewind } from "../../admin/client";
import { changesOf } from "../../admin/rewind";
import type { BatchJob, Objects, Rewind, RewindChanges } from "../../admin/types";
import { goTo, pageLink } from "../../router";
import { Dialog } from "../../ui/dialog";
import { ErrorNotice } from "../../ui/error_notice";
import { formatCount, formatMoment, plural } from "../../ui/format";
import { useAction } from "../../ui/use_action";
import { useReturnFocus } from "../../ui/use_return_focus";
import { hasEnded, useRewindJob } from "./use_rewind_job";

type Consent = Pick<Rewind, "hideAdded" | "allowExpiry" | "allowWiderAccess">;

const NO_CONSENT: Consent = { hideAdded: false, allowExpiry: false, allowWiderAccess: false };

interface RestoreFolderProps {
  objects: Objects;
  atUnixMs: number;
  onClose: () => void;
}

/** Counts in a dry run what a restore would change, asks for consent, and then starts and follows the real job. */
export default function RestoreFolder({ objects, atUnixMs, onClose }: RestoreFolderProps) {
  useReturnFocus();
  const [consent, setConsent] = useState(NO_CONSENT);
  const plan = useDryRun(objects, atUnixMs);
  const start = useAction({
    // Objects that were changed after the count are skipped, because nobody has agreed to undo those changes.
    mutationFn: (plannedUnixMs: number) => startRewind(objects, false, { atUnixMs, ...consent, plannedUnixMs }),
    meta: { showsError: true },
  });
  const restore = useRewindJob(start.data);
  const planned = plan.job?.state === "done" ? plan.job : undefined;
  const changes = planned?.changes;
  const hasWork =
    changes !== undefined &&
    (changes.replaced + changes.undeleted + changes.deleted > 0 || consent.hideAdded || consent.allowWiderAccess);
  return (
    <Dialog onClose={() => !start.isPending && onClose()} onLeave={onClose} title="Restore this folder" size="lg">
      <Stack style={{ overflowWrap: "anywhere" }}>
        <Text size="sm">
          Everything in <b>{`${objects.bucket}/${objects.prefix}`}</b> and its subfolders becomes what it was on{" "}
          <b>{formatMoment(new Date(atUnixMs))}</b>. The restore only adds versions and delete markers.
        </Text>
        {!planned && !plan.error && <JobState job={plan.job} doing="Counting the changes" />}
        {plan.error && <ErrorNotice error={plan.error} what="count the changes" />}
        {planned && changes && !restore.job && (
          <>
            <Plan changes={changes} consent={consent} onChange={setConsent} />
            <Problems job={planned} />
          </>
        )}
        {restore.job && (
          <>
            <JobState job={restore.job} doing="Restoring" />
            {!hasEnded(restore.job) && (
              <Text size="sm" c="dimmed">
                The job goes on when you close this dialog. You find it under Background work.
              </Text>
            )}
            <Problems job={restore.job} />
          </>
        )}
        {start.error && <ErrorNotice error={start.error} what="start the restore" />}
        {restore.error && <ErrorNotice error={restore.error} what="see the progress" />}
        <Group justify="flex-end" gap="xs">
          <Button variant="default" onClick={onClose} disabled={start.isPending}>
            {restore.job ? "Close" : "Cancel"}
          </Button>
          {restore.job ? (
            <Button
              onClick={() => goTo(pageLink(["buckets", objects.bucket], { prefix: objects.prefix }))}
              disabled={!hasEnded(restore.job)}
            >
              Show the present folder
            </Button>
          ) : (
            <Button
              disabled={!hasWork}
              loading={start.isPending}
              onClick={() => planned && start.mutate(planned.startedUnixMs)}
            >
              Restore
            </Button>
          )}
        </Group>
      </Stack>
    </Dialog>
  );
}

/** Starts a dry run, and cancels it if the dialog is closed early: only a few jobs can run at a time. */
function useDryRun(objects: Objects, atUnixMs: number) {
  const { bucket, prefix } = objects;
  const [started, setStarted] = useState<{ job?: BatchJob; error?: Error }>({});
  const { job, error } = useRewindJob(started.job);
  const latest = useRef(job);
  latest.current = job;
  useEffect(() => {
    const rewind = { atUnixMs, hideAdded: true, allowExpiry: true, allowWiderAccess: false };
    const starting = startRewind({ bucket, prefix }, true, rewind);
    starting.then(
      job => setStarted({ job }),
      error => setStarted({ error }),
    );
    return () => {
      // A dry run that cannot be cancelled changes nothing, and ends by itself.
      if (!hasEnded(latest.current)) starting.then(({ id }) => changeBatchJob("cancel", id)).catch(() => {});
    };
  }, [bucket, prefix, atUnixMs]);
  return { job, error: started.error ?? error };
}

function JobState({ job, doing }: { job?: BatchJob; doing: string }) {
  const state = job?.state ?? "running";
  const title =
    state === "running" ? doing : state === "failed" ? "The job has failed" : `The job is ${job && stateOf(job)}`;
  const changes = job && !job.task.dryRun && changesOf(job);
  return (
    <Group gap="xs" wrap="nowrap">
      {state === "running" && <Loader size="xs" />}
      <Text size="sm" role="status">
        {title}
        {job && `: ${progressOf(job).text}`}.{changes && ` Changes: ${changes}.`} {job?.why}
      </Text>
    </Group>
  );
}

interface PlanProps {
  changes: RewindChanges;
  consent: Consent;
  onChange: (consent: Consent) => void;
}

function Plan({ changes, consent, onChange }: PlanProps) {
  const { replaced, undeleted, deleted, added, widerAccess, expiringNow, expiringLater } = changes;
  const ofWider = consent.allowWiderAccess ? changes.expiringIfWider : 0;
  const expiring = expiringNow + expiringLater + ofWider;
  const ofWiderText = ofWider > 0 ? `, and ${formatCount(ofWider)} of the objects with wider access` : "";
  const agreed = (name: keyof Consent) => ({
    checked: consent[name],
    onChange: (event: React.ChangeEvent<HTMLInputElement>) =>
      onChange({ ...consent, [name]: event.currentTarget.checked }),
  });
  if (replaced + undeleted + deleted + added + widerAccess === 0)
    return <Text size="sm">There is nothing to restore.</Text>;
  return (
    <>
      <List size="sm" aria-label="Changes">
        <List.Item>{plural(replaced, "object")} will get the former content back.</List.Item>
        <List.Item>{plural(undeleted, "deleted object")} will return.</List.Item>
        <List.Item>{plural(deleted, "object")} will be deleted again, as at that time.</List.Item>
      </List>
      {added > 0 && (
        <Checkbox
          {...agreed("hideAdded")}
          label={`Hide ${plural(added, "object")} without a version from that time`}
          description="Such objects may be new, or their history may have expired or been migrated. They get a delete marker. Otherwise they stay as they are."
        />
      )}
      {expiring > 0 && (
        <Checkbox
          {...agreed("allowExpiry")}
          color="red"
          label={`Let lifecycle rules remove ${plural(expiring, "old version")} permanently`}
          description={`Because of the new versions, the rules remove ${formatCount(expiringNow)} at once and ${formatCount(expiringLater)} later${ofWiderText}. Otherwise the objects concerned are not restored.`}
        />
      )}
      {widerAccess > 0 && (
        <Checkbox
          {...agreed("allowWiderAccess")}
          color="red"
          label={`Restore ${plural(widerAccess, "object")} with wider access than now`}
          description="The former access control list or tags allow more than those of the newest version. Otherwise such objects are not restored."
        />
      )}
    </>
  );
}

function Problems({ job: { problems = [], failed } }: { job: BatchJob }) {
  if (problems.length === 0) return null;
  return (
    <div>
      <Text size="sm" fw={600}>
        {failed > 0 ? `${plural(failed, "object")} failed. The last problems:` : "The last objects that were skipped:"}
      </Text>
      {problems.map(({ key, why }) => (
        <Text key={key} size="sm">
          {key}
          {why && `: ${why}`}
        </Text>
      ))}
    </div>
  );
}
