import { Badge } from "@mantine/core";
import type { StateColor } from "../admin/disks";
import type { NodeInfo, Verdict } from "../admin/types";

const NODE_COLORS: Record<NodeInfo["condition"], StateColor> = {
  up: "green",
  draining: "blue",
  awaited: "red",
  unreachable: "red",
  unknown: "gray",
};

export function NodeBadge({ node }: { node: NodeInfo }) {
  return (
    <Badge variant="light" color={node.slow ? "yellow" : NODE_COLORS[node.condition]}>
      {node.slow ? `${node.condition}, slow` : node.condition}
    </Badge>
  );
}

const VERDICT_COLORS: Record<Verdict, StateColor> = { safe: "green", degraded: "yellow", "at-risk": "red" };

export function VerdictBadge({ verdict, noRedundancy }: { verdict: Verdict; noRedundancy?: boolean }) {
  const isUnprotected = verdict === "safe" && noRedundancy;
  return (
    <Badge variant="light" color={isUnprotected ? "yellow" : VERDICT_COLORS[verdict]}>
      {isUnprotected ? "no redundancy" : verdict.replace("-", " ")}
    </Badge>
  );
}
