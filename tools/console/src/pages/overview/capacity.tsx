import { Group, Progress, Skeleton, Stack, Text } from "@mantine/core";
import { lazy, Suspense } from "react";
import { growthPerDay } from "../../admin/growth";
import { useMay, useSharing, useUsageHistory } from "../../admin/queries";
import type { ServerInfo } from "../../admin/types";
import { formatBytes, plural } from "../../ui/format";
import { Section } from "../../ui/section";

const UsageChart = lazy(() => import("../../ui/usage_chart"));

/** Chunks are padded, so objects can take this much more than their length. */
const PADDED = 1.01;

export function Capacity({ info }: { info: ServerInfo }) {
  const { capacities } = info.judgement;
  const { storedBytes = 0, freeBytes = 0, unknownDisks = 0 } = capacities.find(of => of.class === null) ?? {};
  const classes = capacities.filter(of => of.class !== null);
  const share = (100 * storedBytes) / (storedBytes + freeBytes || 1);
  const color = share >= 95 ? "red" : share >= 85 ? "yellow" : "blue";
  const history = useUsageHistory().data;
  const { data: sharing, isPending } = useSharing();
  // The query stays pending for a user who may not ask.
  const isCounting = useMay()?.("DataUsageInfo") !== false && isPending;
  // The disks tell something else: new small objects have no chunks yet, and those of deleted objects are freed later.
  const inBuckets = sharing?.usedBytes;
  const onDisks = capacities.reduce((sum, of) => sum + of.storedBytes, 0);
  const growth = history && growthPerDay(history);
  // Compressed objects take less than their length.
  const taken = storedBytes / (history?.at(-1)?.bytes || storedBytes || 1);
  return (
    <Section title="Capacity" about="For the content of objects: parity is already taken off.">
      <Stack gap="sm">
        <Group justify="space-between" align="baseline">
          <Text size="xl" fw={700}>
            {formatBytes(freeBytes)} free
          </Text>
          <Text size="sm" c="dimmed">
            {isCounting ? "counting…" : `${formatBytes(inBuckets ?? storedBytes)} stored`}
          </Text>
        </Group>
        <Progress value={share} color={color} size="lg" aria-label={`${Math.round(share)} % used`} />
        <Text size="sm" c="dimmed">
          {unknownDisks > 0
            ? `Estimated, because ${plural(unknownDisks, "disk")} did not report.`
            : history && growthText(growth && growth * taken, freeBytes)}
        </Text>
        {inBuckets !== undefined && onDisks > inBuckets * PADDED && (
          <Text size="sm" c="dimmed">
            Other use: {formatBytes(onDisks - inBuckets)} for snapshots, and for deleted objects whose space is not free
            yet.
          </Text>
        )}
        {classes.map(of => (
          <Text key={of.class} size="sm" c="dimmed">
            Storage class {of.class}: {formatBytes(of.freeBytes)} free, {formatBytes(of.storedBytes)} stored.
          </Text>
        ))}
        {sharing && formatBytes(sharing.usedBytes) !== formatBytes(sharing.storedBytes) && (
          <Text size="sm" c="dimmed">
            Clients see {formatBytes(sharing.usedBytes)}. Counting copies and duplicates once, and with snapshots, that
            is {formatBytes(sharing.storedBytes)}.
          </Text>
        )}
        <Suspense fallback={<Skeleton h={170} />}>
          <UsageChart />
        </Suspense>
      </Stack>
    </Section>
  );
}

function growthText(perDay: number | undefined, freeBytes: number): string {
  if (perDay === undefined) return "How fast it grows is shown after the first day.";
  if (perDay <= 0) return "The stored data does not grow.";
  const days = Math.floor(freeBytes / perDay);
  const end = days > 3650 ? "enough for more than ten years" : `enough for about ${plural(days, "day")}`;
  return `Grows by ${formatBytes(perDay)} a day: ${end}.`;
}
