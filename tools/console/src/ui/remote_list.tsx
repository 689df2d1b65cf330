import { Badge, Group, Stack, Text } from "@mantine/core";
import type { RemoteInfo } from "../admin/types";
import { formatBytes, plural } from "./format";

export function RemoteList({ remotes }: { remotes: RemoteInfo[] }) {
  return (
    <Stack component="ul" gap="sm" className="plain-list">
      {remotes.map(remote => (
        <li key={`${remote.kind} ${remote.name}`} style={{ overflowWrap: "anywhere" }}>
          <Group justify="space-between" gap="sm">
            <Group gap="sm">
              <Text size="sm" fw={600}>
                {remote.name}
              </Text>
              <RemoteBadge remote={remote} />
            </Group>
            <Text size="sm" c="dimmed">
              {aboutRemote(remote)}
            </Text>
          </Group>
          {remote.failure && (
            <Text size="sm" c="red">
              {remote.failure}
            </Text>
          )}
        </li>
      ))}
    </Stack>
  );
}

function RemoteBadge({ remote: { failure, isBeingEmptied } }: { remote: RemoteInfo }) {
  const [color, text] = failure ? ["red", "failing"] : isBeingEmptied ? ["blue", "being emptied"] : ["green", "ok"];
  return (
    <Badge size="sm" variant="light" color={color}>
      {text}
    </Badge>
  );
}

function aboutRemote({ kind, usage, cache }: RemoteInfo): string {
  const size = usage ? formatBytes(usage.bytes) : "an unknown size";
  if (kind === "gateway") return `Gateway bucket, ${size} of ${formatBytes(cache?.bytes ?? 0)} cached`;
  if (kind !== "migration") return `Tier, ${size} stored`;
  // Keys that the job has not reached are not counted, so 0 does not mean that all is here.
  const toFetch = usage?.bytes ? `, at least ${size} to fetch` : "";
  return `Being migrated${toFetch}${usage?.changes ? `, ${plural(usage.changes, "change")} to mirror` : ""}`;
}
