import { Group, SimpleGrid, Skeleton, Stack, Text, ThemeIcon } from "@mantine/core";
import { lazy, Suspense } from "react";
import { useInfo, useMay } from "../../admin/queries";
import type { LastBackup, ServerInfo, Standing } from "../../admin/types";
import { ErrorNotice } from "../../ui/error_notice";
import { isDenied, messageOf } from "../../ui/errors";
import { capitalize, formatAge, formatDate, formatDuration, plural } from "../../ui/format";
import { ShieldAlert, ShieldCheck, ShieldX } from "../../ui/icons";
import { Page } from "../../ui/page";
import { RemoteList } from "../../ui/remote_list";
import { Section } from "../../ui/section";
import { STANDING_COLORS } from "../../ui/state_badge";
import { UnreadableObjects } from "../../ui/unreadable_objects";
import { Attention } from "./attention_list";
import { Capacity } from "./capacity";
import { LargestBuckets } from "./largest_buckets";

const ActivityCharts = lazy(() => import("./activity_charts"));

/** `lead` begins the title if an urgent problem follows. */
const TITLES: Record<Standing, { title: string; lead?: string }> = {
  safe: { title: "Your data is safe", lead: "Your data is safe, but" },
  "no-redundancy": { title: "Your data has no redundancy", lead: "Your data has no redundancy, and" },
  "not-durable": { title: "Your data is not durable", lead: "Your data is not durable, and" },
  degraded: { title: "Degraded: less protection than usual", lead: "Less protection than usual, and" },
  "at-risk": { title: "Your data is at risk" },
  unknown: { title: "The current state is unknown" },
};

function lookOf(standing: Standing) {
  const icon = standing === "safe" ? ShieldCheck : standing === "at-risk" ? ShieldX : ShieldAlert;
  return { title: TITLES[standing].title, color: STANDING_COLORS[standing], icon };
}

/** The verdict is about the data only. Clients may still get errors, for example because disks are full. */
function stateOf({ judgement: { standing }, attention }: ServerInfo) {
  const urgent = attention.find(({ severity }) => severity === "critical");
  const { lead } = TITLES[standing];
  return urgent && lead ? { title: `${lead} ${urgent.title}`, color: "red", icon: ShieldAlert } : lookOf(standing);
}

function backupText(last: LastBackup | null): string {
  if (!last) return "No backup was made with bucketsctl backup.";
  const lacks = last.leftOut ? ` It lacks ${plural(last.leftOut, "version")} with SSE-C.` : "";
  return `Last whole backup: ${formatAge(new Date(last.unixMs))}.${lacks}`;
}

export default function Overview() {
  const may = useMay();
  if (!may) return <Skeleton h={110} />;
  if (may("ServerInfo")) return <DeploymentOverview />;
  return (
    <Page title="Overview">
      <LargestBuckets />
    </Page>
  );
}

function DeploymentOverview() {
  const info = useInfo();
  return (
    <Page title="Overview">
      {info.error && !info.data && (
        <ErrorNotice error={info.error} what="see the state of the deployment" retry={info.refetch} />
      )}
      {info.data && <StateBanner info={info.data} answeredUnixMs={info.dataUpdatedAt} error={info.error} />}
      {info.isPending && <Skeleton h={110} />}
      {info.data?.unreadable.length ? <UnreadableObjects objects={info.data.unreadable} /> : null}
      {info.data && <Attention concerns={info.data.attention} />}
      <SimpleGrid cols={{ base: 1, md: 2 }}>
        {info.data && <Capacity info={info.data} />}
        <LargestBuckets />
      </SimpleGrid>
      {info.data?.remotes.length ? (
        <Section title="Remote stores" about="Tiers, gateway buckets, and the servers that buckets are migrated from.">
          <RemoteList remotes={info.data.remotes} />
        </Section>
      ) : null}
      {!isDenied(info.error) && (
        <Suspense fallback={<Skeleton h={420} />}>
          <ActivityCharts />
        </Suspense>
      )}
    </Page>
  );
}

interface StateBannerProps {
  /** The last answer. */
  info: ServerInfo;
  answeredUnixMs: number;
  /** Why there is no newer one. */
  error: Error | null;
}

/** Whether everything is all right. What to do is below it. */
function StateBanner({ info, answeredUnixMs, error }: StateBannerProps) {
  const { title, color, icon: Icon } = error ? lookOf("unknown") : stateOf(info);
  const isAllRight = !error && info.judgement.standing === "safe" && info.attention.length === 0;
  const up = info.nodes.filter(node => node.condition === "up" || node.condition === "draining").length;
  return (
    <Section className={`section verdict verdict-${color}`} aria-label="State">
      <Group justify="space-between" gap="lg">
        <Group wrap="nowrap" gap="md" style={{ flex: "1 1 20rem" }}>
          <ThemeIcon size={56} radius="xl" color={color} variant="light">
            <Icon size={30} />
          </ThemeIcon>
          <div role="status">
            <Text fw={700} size="xl" lh={1.3} style={{ overflowWrap: "anywhere" }}>
              {title}
            </Text>
            {error && <Text size="sm">{messageOf(error)}</Text>}
            <Text size="sm" c="dimmed">
              {error && `Last answer, ${formatAge(new Date(answeredUnixMs))}: `}
              {capitalize(info.summary)}.{isAllRight && " You do not have to do anything."}
            </Text>
            <Text size="sm" c="dimmed">
              {backupText(info.lastBackup)}
            </Text>
            {info.sftp && (
              <Text size="sm" c="dimmed" style={{ overflowWrap: "anywhere" }}>
                This node serves SFTP at {info.sftp.address}, with the host key {info.sftp.hostKey}.
              </Text>
            )}
          </div>
        </Group>
        <Stack gap={4} align="flex-end" visibleFrom="sm">
          {info.nodes.length > 0 && (
            <Text size="sm">
              {up} of {plural(info.nodes.length, "node")} up
            </Text>
          )}
          <Text size="xs" c="dimmed">
            version {info.version}, this node is up {formatDuration(info.uptimeSeconds)}
          </Text>
          {info.deploymentKey?.replacedUnixMs && (
            <Text size="xs" c="dimmed">
              encrypts with deployment key {info.deploymentKey.number} since{" "}
              {formatDate(new Date(info.deploymentKey.replacedUnixMs))}
            </Text>
          )}
        </Stack>
      </Group>
    </Section>
  );
}
