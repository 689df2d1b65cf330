import { Alert, Badge, Button, Stack, Text } from "@mantine/core";
import { useState } from "react";
import { changeSites } from "../../admin/client";
import type { OtherSite, SiteComparison } from "../../admin/types";
import { Allowed } from "../../ui/allowed";
import { Facts } from "../../ui/facts";
import { formatAge, formatBytes, formatCount, formatDuration, plural } from "../../ui/format";
import { Section } from "../../ui/section";
import { useAction } from "../../ui/use_action";
import { ChangeSite, RemoveSite } from "./site_dialogs";

export function SiteSection({ site }: { site: OtherSite }) {
  const { name, url } = site.address;
  const [dialog, setDialog] = useState<"change" | "remove">();
  const close = () => setDialog(undefined);
  const compare = useAction({
    mutationFn: () => changeSites({ compare: { name } }),
    meta: { done: `The comparison with ${name} runs in the background.` },
  });
  const [color, state] = stateOf(site);
  return (
    <Section
      title={name}
      about={url}
      style={{ overflowWrap: "break-word" }}
      actions={
        <>
          <Allowed to="SiteReplicationResync">
            <Button variant="default" loading={compare.isPending} onClick={() => compare.mutate()}>
              Compare
            </Button>
          </Allowed>
          <Allowed to="SiteReplicationAdd">
            <Button variant="default" onClick={() => setDialog("change")}>
              Change
            </Button>
          </Allowed>
          <Allowed to="SiteReplicationRemove">
            <Button variant="default" onClick={() => setDialog("remove")}>
              Remove
            </Button>
          </Allowed>
        </>
      }
    >
      <Stack gap="sm">
        <Badge variant="light" color={color}>
          {state}
        </Badge>
        <Facts
          facts={[
            ["Behind", formatDuration(site.behindSeconds)],
            ["Waiting", `${plural(site.behindChanges, "change")}, ${formatBytes(site.behindBytes)}`],
            ["Limit", site.bytesPerSecondMax ? `${formatBytes(site.bytesPerSecondMax)}/s from each node` : "none"],
            ["Compared", site.comparedUnixMs ? formatAge(new Date(site.comparedUnixMs)) : "not yet"],
          ]}
        />
        {site.comparison && <Text size="sm">{aboutComparison(site.comparison)}</Text>}
        {site.problems.map(problem => (
          <Alert key={problem} color="red" role="note" p="xs" style={{ overflowWrap: "anywhere" }}>
            {problem}
          </Alert>
        ))}
      </Stack>
      {dialog === "change" && <ChangeSite site={site} onClose={close} />}
      {dialog === "remove" && <RemoveSite name={name} onClose={close} />}
    </Section>
  );
}

function stateOf({ awaySeconds, comparison, behindChanges, hasSameSettings }: OtherSite): [string, string] {
  if (awaySeconds !== null) return ["red", `away for ${formatDuration(awaySeconds)}`];
  if (comparison) return ["blue", "comparing"];
  if (behindChanges > 0) return ["blue", "catching up"];
  return hasSameSettings ? ["green", "up to date"] : ["yellow", "settings differ"];
}

function aboutComparison({ bucket, keys, sentKeys, sentBytes, failedKeys }: SiteComparison): string {
  if (!bucket) return "A comparison is due. While another site is away, it waits for up to ten minutes.";
  const failed = failedKeys ? `, ${formatCount(failedKeys)} failed` : "";
  return `The comparison is at the bucket ${bucket}: ${plural(keys, "key")} compared, ${formatCount(sentKeys)} sent (${formatBytes(sentBytes)})${failed}.`;
}
