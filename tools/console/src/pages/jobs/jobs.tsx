import { Alert, Button, Group, SegmentedControl, SimpleGrid, Skeleton, Stack, Text, TextInput } from "@mantine/core";
import { useQuery } from "@tanstack/react-query";
import { useState } from "react";
import { changeTopology, getMoves } from "../../admin/client";
import { useInfo } from "../../admin/queries";
import type { PartitionsInfo, RepairInfo, ServerInfo, Throttle, WorkStatus } from "../../admin/types";
import { Allowed } from "../../ui/allowed";
import { BytesInput } from "../../ui/bytes_input";
import { checkUnchanged } from "../../ui/draft";
import { ErrorNotice } from "../../ui/error_notice";
import { Figure } from "../../ui/figure";
import { formatBytes, formatCount, formatDuration, plural } from "../../ui/format";
import { Pause, Play, Scale, Undo2 } from "../../ui/icons";
import { Page } from "../../ui/page";
import { unlessRefused } from "../../ui/queries";
import { SaveBar } from "../../ui/save_bar";
import { Section } from "../../ui/section";
import { WorkBadge } from "../../ui/state_badge";
import { Moves, type PlannedChange, TopologyDialog } from "../../ui/topology_dialog";
import { UnreadableObjects } from "../../ui/unreadable_objects";
import { useAction } from "../../ui/use_action";
import { useDraft } from "../../ui/use_draft";
import { BacklogSection } from "./backlogs";
import { BatchSection } from "./batch_jobs";
import { ScrubSection } from "./scrubs";
import { WorkerSection } from "./workers";

export default function Jobs() {
  const info = useInfo();
  return (
    <Page title="Background work" about="You do not have to do anything unless something is waiting.">
      {info.error && <ErrorNotice error={info.error} what="see the background work" retry={info.refetch} />}
      {info.isPending && <Skeleton h={240} />}
      {info.data && (
        <>
          <RepairsSection info={info.data} />
          {info.data.judgement.splits && (
            <SplitsSection {...info.data.partitions} status={info.data.judgement.splits} />
          )}
          <MovesSection info={info.data} />
          {info.data.judgement.recoding && <RecodedSection info={info.data} status={info.data.judgement.recoding} />}
          <ScrubSection summary={info.data.judgement.scrub} />
          {info.data.expirations && <LifecycleSection {...info.data.expirations} />}
        </>
      )}
      {/* Batch jobs are another answer. They wait for this one only so that the page does not jump. */}
      {info.isFetched && (
        <Allowed to="ListBatchJobs">
          <BatchSection />
        </Allowed>
      )}
      {info.data && (
        <Allowed to="Decommission">
          <RebalancingSection throttle={info.data.throttle} />
          <ThrottleSection throttle={info.data.throttle} />
        </Allowed>
      )}
      {!!info.data?.backlogs.length && <BacklogSection backlogs={info.data.backlogs} />}
      {info.data && <WorkerSection />}
    </Page>
  );
}

/** Parts of objects that lack chunks. Others only move. */
function partsLacking({ partsToRepair, partsToMove }: RepairInfo): number {
  return partsToRepair - partsToMove;
}

function RepairsSection({ info }: { info: ServerInfo }) {
  const { repairs, unreadable, judgement } = info;
  return (
    <Section
      title={
        <Group gap="sm">
          Repairs
          <WorkBadge status={judgement.repairs} />
        </Group>
      }
      about="Lost and damaged chunks are rebuilt from the other chunks of the same object."
    >
      {!repairs && <Text size="sm">The server does not know the state of repairs.</Text>}
      {repairs && <RepairFigures repairs={repairs} isDone={judgement.repairs.state === "done"} />}
      {unreadable.length > 0 && <UnreadableObjects objects={unreadable} />}
    </Section>
  );
}

/** Of repairs, or of moves: the nodes count the bytes of both together. */
function ProgressFigures({ parts, repairs, isDone }: { parts: number; repairs: RepairInfo; isDone?: boolean }) {
  const { partsToRepair, moreParts, placesUnlisted, bytesToRepair, bytesPerSecond } = repairs;
  const together = parts && parts !== partsToRepair ? "moves and repairs combined" : undefined;
  const isEstimated = parts > 0 && bytesPerSecond > 0 && placesUnlisted === 0;
  return (
    <>
      <Figure
        label="Left"
        value={
          parts ? `${moreParts ? "more than " : ""}${plural(parts, "part")}` : isDone ? "nothing" : "not counted yet"
        }
        detail={parts && !together && bytesToRepair ? formatBytes(bytesToRepair) : undefined}
      />
      <Figure label="Rate" value={parts ? `${formatBytes(bytesPerSecond)}/s` : "–"} detail={together} />
      <Figure
        label="Done in about"
        value={isEstimated ? formatDuration(bytesToRepair / bytesPerSecond) : parts ? "no estimate yet" : "–"}
        detail={isEstimated ? together : undefined}
      />
    </>
  );
}

function RepairFigures({ repairs, isDone }: { repairs: RepairInfo; isDone: boolean }) {
  return (
    <>
      <SimpleGrid cols={{ base: 2, sm: 4 }}>
        <ProgressFigures parts={partsLacking(repairs)} repairs={repairs} isDone={isDone} />
        <Figure
          label="Repaired since the start"
          value={formatBytes(repairs.bytesRepaired)}
          detail={plural(repairs.chunksRepaired, "chunk")}
        />
      </SimpleGrid>
      {repairs.entriesBehind > 0 && (
        <Text size="sm" c="dimmed" mt="md">
          Disks are {formatCount(repairs.entriesBehind)} log entries behind.
        </Text>
      )}
      {repairs.nodesUnknown > 0 && (
        <Text size="sm" c="dimmed" mt="md">
          {plural(repairs.nodesUnknown, "node")} did not report and {repairs.nodesUnknown === 1 ? "is" : "are"} not
          counted.
        </Text>
      )}
    </>
  );
}

function SplitsSection({ count, splitsLeft, status }: PartitionsInfo & { status: WorkStatus }) {
  return (
    <Section
      title={
        <Group gap="sm">
          Splits of partitions
          <WorkBadge status={status} />
        </Group>
      }
      about="Partitions split when disks are added or they get large. This copies only metadata. Clients are not interrupted."
    >
      <Text size="sm">
        There are {formatCount(count)} of {formatCount(count + splitsLeft)} partitions.
      </Text>
    </Section>
  );
}

function MovesSection({ info }: { info: ServerInfo }) {
  const { moves, movesWaitFor, movesLackSpaceOn, movesWaitUntil, throttle, repairs, judgement } = info;
  const isMoving = moves > 0;
  const left = useQuery({
    queryKey: ["moves"],
    queryFn: getMoves,
    enabled: isMoving,
    refetchInterval: unlessRefused(5000),
  });
  const [planned, setPlanned] = useState<PlannedChange>();
  const pause = useAction({
    mutationFn: (paused: boolean) => changeTopology({ setThrottle: { paused } }, false),
  });
  return (
    <Section
      title={
        <Group gap="sm">
          Moves between disks
          <WorkBadge status={(!isMoving && judgement.newDisks) || judgement.moves} />
        </Group>
      }
      about="Data moves when disks are added or removed, or are not evenly full. Clients are not interrupted."
      actions={
        <Allowed to="Decommission">
          {(isMoving || info.recoded.length > 0 || throttle.paused) && (
            <Button
              size="xs"
              variant="default"
              leftSection={throttle.paused ? <Play size={14} /> : <Pause size={14} />}
              loading={pause.isPending}
              onClick={() => pause.mutate(!throttle.paused)}
            >
              {throttle.paused ? "Resume" : "Pause"}
            </Button>
          )}
          {!isMoving && (
            <Button
              size="xs"
              variant="default"
              leftSection={<Scale size={14} />}
              onClick={() => setPlanned(REBALANCING)}
            >
              Rebalance…
            </Button>
          )}
          {isMoving && (
            <Button
              size="xs"
              variant="default"
              leftSection={<Undo2 size={14} />}
              onClick={() => setPlanned(CANCELLATION)}
            >
              Revert…
            </Button>
          )}
        </Allowed>
      }
    >
      {info.waitingDisks > 0 && (
        <Text size="sm" mb="sm">
          New disks without their share of the data: {formatCount(info.waitingDisks)}.
        </Text>
      )}
      {(isMoving || throttle.paused) && (
        <Stack>
          {repairs && repairs.partsToMove > 0 && (
            <SimpleGrid cols={{ base: 2, sm: 4 }}>
              <ProgressFigures parts={repairs.partsToMove} repairs={repairs} />
            </SimpleGrid>
          )}
          {throttle.paused && <Text size="sm">Moves are paused. Lost chunks are still rebuilt.</Text>}
          {movesWaitUntil && (
            <Text size="sm">
              Disks are made evenly full at {throttle.rebalance} (UTC): moves wait until {movesWaitUntil}.
            </Text>
          )}
          {movesLackSpaceOn.length > 0 && (
            <Alert color="yellow">There is no space on {movesLackSpaceOn.join(", ")}</Alert>
          )}
          {movesWaitFor.length > 0 && (
            <Alert color="yellow">Waiting for disks out of service: {movesWaitFor.join(", ")}</Alert>
          )}
          {isMoving && !left.data && <Text size="sm">{plural(moves, "piece")} still have to move.</Text>}
          {isMoving && left.error && <ErrorNotice error={left.error} what="see what moves" />}
          {isMoving && left.data && <Moves moves={left.data} />}
        </Stack>
      )}
      {planned && <TopologyDialog planned={planned} onClose={() => setPlanned(undefined)} />}
    </Section>
  );
}

const REBALANCING: PlannedChange = {
  title: "Make the disks of each set evenly full?",
  action: "Rebalance",
  explanation: "Data moves from fuller disks to emptier ones, as far as the placement rules allow.",
  change: { rebalance: {} },
};

function RecodedSection({ info, status }: { info: ServerInfo; status: WorkStatus }) {
  const { recoded, recodingWaitsFor, repairs } = info;
  const code = ({ data, parity }: { data: number; parity: number }) => `${data}+${parity}`;
  return (
    <Section
      title={
        <Group gap="sm">
          Change of the erasure code
          <WorkBadge status={status} />
        </Group>
      }
      about="New objects already have the new code. Existing ones are rewritten."
    >
      {recoded.map(({ set, from, to, partitions }) => (
        <Text size="sm" key={`${set} ${code(from)}`}>
          Set {set} gets {code(to)} instead of {code(from)}: {plural(partitions, "partition")} left.
        </Text>
      ))}
      {recodingWaitsFor.length > 0 && (
        <Alert color="yellow">Waiting for disks out of service: {recodingWaitsFor.join(", ")}</Alert>
      )}
      {repairs && (
        <Text size="sm" c="dimmed">
          {formatBytes(repairs.bytesToRecode)} left, {formatBytes(repairs.bytesRecoded)} written.
        </Text>
      )}
    </Section>
  );
}

function LifecycleSection({ objectsDue, perSecond }: NonNullable<ServerInfo["expirations"]>) {
  return (
    <Section
      title="Lifecycle rules"
      about="Objects that have expired according to the rules of their bucket are deleted."
    >
      <SimpleGrid cols={{ base: 2, sm: 4 }}>
        <Figure label="Due" value={plural(objectsDue, "object")} />
        <Figure label="Expire" value={`${formatCount(perSecond)} a second`} />
      </SimpleGrid>
    </Section>
  );
}

const CANCELLATION: PlannedChange = {
  title: "Revert the moves?",
  action: "Revert",
  explanation:
    "Disks that are being removed stay, and disks that were just added leave. Data returns to its old disks, except for partitions that have already moved. If this was automatic rebalancing, it is also switched off, until you switch it on again below.",
  change: { cancelMoves: {} },
};

const NIGHT = "22:00-06:00";

/** Times of the day are those of the server, as in `bucketsctl rebalance schedule`. */
function RebalancingSection({ throttle }: { throttle: Throttle }) {
  const saved = throttle.rebalance ?? "always";
  const times = useDraft(saved);
  const [from = "", to = ""] = times.value.split("-");
  const isBetween = times.value.includes("-");
  const save = async () => {
    checkUnchanged(times.start, saved);
    await changeTopology({ setThrottle: { rebalance: times.value } }, false);
  };
  return (
    <Section
      title="Automatic rebalancing"
      about="When data may move by itself from fuller disks to emptier ones. Other moves do not wait for these times."
    >
      <Stack align="flex-start">
        <SegmentedControl
          aria-label="Automatic rebalancing"
          value={isBetween ? NIGHT : times.value}
          onChange={times.set}
          data={[
            { value: "always", label: "Always" },
            { value: NIGHT, label: "At some times" },
            { value: "never", label: "Never" },
          ]}
        />
        {isBetween && (
          <Group gap="sm" align="flex-end">
            <TextInput
              type="time"
              label="From (UTC)"
              value={from}
              onChange={event => times.set(`${event.currentTarget.value}-${to}`)}
            />
            <TextInput
              type="time"
              label="to (UTC)"
              value={to}
              onChange={event => times.set(`${from}-${event.currentTarget.value}`)}
            />
          </Group>
        )}
        <SaveBar {...times} isValid={!isBetween || Boolean(from && to && from !== to)} save={save} what="the times" />
      </Stack>
    </Section>
  );
}

function ThrottleSection({ throttle }: { throttle: Throttle }) {
  const limit = useDraft(throttle.bytesPerSecond);
  const save = async () => {
    checkUnchanged(limit.start, throttle.bytesPerSecond);
    await changeTopology({ setThrottle: { bytesPerSecond: limit.value ?? 0 } }, false);
  };
  return (
    <Section
      title="Limit of moves and repairs"
      about="They already give way to clients. A limit slows them down further."
    >
      <Stack maw={320}>
        <BytesInput
          label="Bytes per second of each node"
          placeholder="No limit"
          min={1}
          value={limit.value}
          onChange={limit.set}
        />
        <SaveBar {...limit} save={save} what="the limit" />
      </Stack>
    </Section>
  );
}
