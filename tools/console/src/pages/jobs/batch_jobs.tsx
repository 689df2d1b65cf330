import { Accordion, Badge, Button, Group, Progress, Skeleton, Stack, Text } from "@mantine/core";
import { useState } from "react";
import { progressOf, stateOf, taskOf } from "../../admin/batch_jobs";
import { changeBatchJob } from "../../admin/client";
import type { StateColor } from "../../admin/disks";
import { useBatchJobs } from "../../admin/queries";
import { changesOf } from "../../admin/rewind";
import type { BatchJob } from "../../admin/types";
import { ActionModal } from "../../ui/action_modal";
import { Allowed } from "../../ui/allowed";
import { ErrorNotice } from "../../ui/error_notice";
import { formatAge, formatCount } from "../../ui/format";
import { Plus } from "../../ui/icons";
import { Section } from "../../ui/section";
import { useAction } from "../../ui/use_action";
import { StartJob } from "./start_job";

const JOBS_SHOWN = 10;

const COLORS: Record<BatchJob["state"], StateColor> = {
  running: "blue",
  paused: "yellow",
  done: "green",
  cancelled: "gray",
  failed: "red",
  unknown: "gray",
};

export function BatchSection() {
  const { data, error } = useBatchJobs();
  const [shown, setShown] = useState(JOBS_SHOWN);
  const [isStarting, setStarting] = useState(false);
  const newest = [...(data ?? [])].sort((one, other) => other.startedUnixMs - one.startedUnixMs);
  return (
    <Section
      title="Batch jobs"
      about="The same for many objects: delete, copy, move, restore or tag them. They go on when you close the browser."
      actions={
        <Allowed to="StartBatchJob">
          <Button size="xs" variant="default" leftSection={<Plus size={14} />} onClick={() => setStarting(true)}>
            Start a job…
          </Button>
        </Allowed>
      }
    >
      {error && <ErrorNotice error={error} what="see the batch jobs" />}
      {!data && !error && <Skeleton h={40} />}
      {data?.length === 0 && <Text size="sm">There are none.</Text>}
      <Stack component="ul" gap="lg" className="plain-list">
        {newest.slice(0, shown).map(job => (
          <Job key={job.id} job={job} />
        ))}
      </Stack>
      {newest.length > shown && (
        <Button size="compact-sm" variant="subtle" mt="md" onClick={() => setShown(newest.length)}>
          Show all {formatCount(newest.length)}
        </Button>
      )}
      {isStarting && <StartJob onClose={() => setStarting(false)} />}
    </Section>
  );
}

function Job({ job }: { job: BatchJob }) {
  const { id, state, why, startedUnixMs, problems = [] } = job;
  const { share, text } = progressOf(job);
  const changes = changesOf(job);
  const [isCancelling, setCancelling] = useState(false);
  const change = useAction({ mutationFn: (what: "pause" | "resume") => changeBatchJob(what, id) });
  const canResume = state === "paused" || state === "failed";
  return (
    <li>
      <Group justify="space-between" gap="sm" align="flex-start">
        <div style={{ flex: "1 1 16rem", minWidth: 0, overflowWrap: "anywhere" }}>
          <Group gap="sm">
            <Text size="sm" fw={600}>
              {taskOf(job)}
            </Text>
            <Badge size="sm" variant="light" color={job.tally?.isDoneWithFailures ? "yellow" : COLORS[state]}>
              {stateOf(job)}
            </Badge>
          </Group>
          <Text size="sm" c="dimmed">
            {text}. Started {formatAge(new Date(startedUnixMs))}.
          </Text>
          {changes && (
            <Text size="sm">
              {job.task.dryRun ? "Planned changes" : "Changes"}: {changes}.
            </Text>
          )}
          {state === "paused" && "migrate" in job.task.action && (
            <Text size="sm">Resume it only when nothing writes to the former server any more.</Text>
          )}
          {why && (
            <Text size="sm" c={state === "running" ? "dimmed" : "red"}>
              {why}
            </Text>
          )}
        </div>
        <Group gap="xs">
          {canResume && (
            <Allowed to="StartBatchJob" on={job.task.objects.bucket}>
              <Button
                size="compact-sm"
                variant="default"
                loading={change.isPending}
                onClick={() => change.mutate("resume")}
              >
                Resume
              </Button>
            </Allowed>
          )}
          {(state === "running" || canResume) && (
            <Allowed to="CancelBatchJob" on={job.task.objects.bucket}>
              {state === "running" && (
                <Button
                  size="compact-sm"
                  variant="default"
                  loading={change.isPending}
                  onClick={() => change.mutate("pause")}
                >
                  Pause
                </Button>
              )}
              <Button size="compact-sm" variant="subtle" color="red" onClick={() => setCancelling(true)}>
                Cancel…
              </Button>
            </Allowed>
          )}
        </Group>
      </Group>
      {share !== undefined && state !== "done" && (
        <Progress value={100 * share} size={4} mt={6} aria-label={`${Math.round(100 * share)} % done`} />
      )}
      {problems.length > 0 && (
        <Accordion variant="default" className="plain-accordion">
          <Accordion.Item value="problems">
            <Accordion.Control>The last problems</Accordion.Control>
            <Accordion.Panel>
              {problems.map(({ key, result, missing, why: cause }) => (
                <Text key={key} size="sm" style={{ overflowWrap: "anywhere" }}>
                  {key} {missing ? "not found" : result}
                  {cause && `: ${cause}`}
                </Text>
              ))}
            </Accordion.Panel>
          </Accordion.Item>
        </Accordion>
      )}
      {isCancelling && (
        <ActionModal
          title="End this job?"
          action="End the job"
          isDangerous
          onConfirm={() => changeBatchJob("cancel", id)}
          onClose={() => setCancelling(false)}
        >
          <Text size="sm">What is done stays: {taskOf(job)}.</Text>
        </ActionModal>
      )}
    </li>
  );
}
