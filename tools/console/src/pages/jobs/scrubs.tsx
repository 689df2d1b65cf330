import { Badge, Button, Group, SimpleGrid, Text } from "@mantine/core";
import { changeScrubs } from "../../admin/client";
import type { ScrubSummary } from "../../admin/types";
import { Allowed } from "../../ui/allowed";
import { Figure } from "../../ui/figure";
import { formatAge } from "../../ui/format";
import { Pause, Play, Search } from "../../ui/icons";
import { Section } from "../../ui/section";
import { useAction } from "../../ui/use_action";

export function ScrubSection({ summary }: { summary: ScrubSummary | null }) {
  return (
    <Section
      title={
        <Group gap="sm">
          Scrub
          {summary && (
            <Badge variant="light" color={summary.state === "paused" || summary.hasProblems ? "yellow" : "blue"}>
              {summary.state}
            </Badge>
          )}
        </Group>
      }
      about={
        <>
          A scrub reads all data on each disk, compares it with its checksums, and repairs damage if there is
          redundancy. To check that each object is complete, run <code>bucketsctl verify</code>.
        </>
      }
      actions={
        summary && (
          <Allowed to="Heal">
            <ScrubButtons state={summary.state} />
          </Allowed>
        )
      }
    >
      {summary ? <ScrubFigures summary={summary} /> : <Text size="sm">No disk has reported.</Text>}
    </Section>
  );
}

function ScrubButtons({ state }: { state: ScrubSummary["state"] }) {
  const change = useAction({
    mutationFn: async (what: Parameters<typeof changeScrubs>[0]) => {
      const { unreached } = await changeScrubs(what);
      if (unreached.length) throw new Error(`These disks did not respond: ${unreached.join(", ")}`);
    },
  });
  const isPaused = state === "paused";
  return (
    <>
      {state !== "off" && (
        <Button
          size="xs"
          variant="default"
          leftSection={isPaused ? <Play size={14} /> : <Pause size={14} />}
          loading={change.isPending}
          onClick={() => change.mutate(isPaused ? "resume" : "pause")}
        >
          {isPaused ? "Resume" : "Pause"}
        </Button>
      )}
      {state !== "running" && (
        <Button
          size="xs"
          variant="default"
          leftSection={<Search size={14} />}
          loading={change.isPending}
          onClick={() => change.mutate("start")}
        >
          Scrub now
        </Button>
      )}
    </>
  );
}

function ScrubFigures({ summary: { state, verified, completedUnixMs, result } }: { summary: ScrubSummary }) {
  const percent = Math.floor(verified * 100);
  const isFinished = completedUnixMs !== null && state !== "running";
  return (
    <SimpleGrid cols={{ base: 2, sm: 4 }}>
      {!isFinished && <Figure label="Read so far" value={`${percent} %`} />}
      <Figure label="Last complete scrub" value={completedUnixMs ? formatAge(new Date(completedUnixMs)) : "not yet"} />
      <Figure label={isFinished ? "Result" : "Result so far"} value={result} />
      {isFinished && percent > 0 && <Figure label="Read in the next pass" value={`${percent} %`} />}
    </SimpleGrid>
  );
}
