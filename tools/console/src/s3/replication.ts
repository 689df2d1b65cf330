import { childOf, childrenOf, nodeOf, numberAt, s3Document, textAt, type XmlNode } from "../aws/xml";
import { getDocument, putDocument } from "./documents";
import { filterNode, readFilter } from "./rule_filter";
import type { Tags } from "./tags";

/** Which new objects are copied to a bucket of another deployment. */
export interface ReplicationRule {
  id?: string;
  isEnabled: boolean;
  /** Of several rules with the same target, the one with the highest priority counts. */
  priority: number;
  prefix: string;
  tags: Tags;
  /** Whether deleted objects are also deleted there. */
  copiesDeletions: boolean;
  /** Whether permanently deleted versions are also deleted there. Undefined if the rule does not say. */
  copiesRemovals?: boolean;
  /** A name in the configuration of the nodes. */
  target: string;
  /** What else S3 clients have set. It is kept when the rule changes. */
  others: XmlNode[];
  othersOfTarget: XmlNode[];
}

export interface Replication {
  /** Has no effect here; kept for other S3 clients. */
  role: string;
  rules: ReplicationRule[];
}

const ARN = "arn:aws:s3:::";
const EDITED = [
  "ID",
  "Status",
  "Priority",
  "Prefix",
  "Filter",
  "DeleteMarkerReplication",
  "DeleteReplication",
  "Destination",
];

export async function getReplication(bucket: string): Promise<Replication> {
  const root = await getDocument(bucket, "replication");
  return { role: textAt(root, "Role") ?? "", rules: childrenOf(root, "Rule").map(ruleOf) };
}

function ruleOf(rule: Element): ReplicationRule {
  const isFirstVersion = childOf(rule, "Filter") === undefined;
  const deletions = textAt(rule, "DeleteMarkerReplication/Status");
  const removals = textAt(rule, "DeleteReplication/Status");
  return {
    id: textAt(rule, "ID"),
    isEnabled: textAt(rule, "Status") === "Enabled",
    priority: numberAt(rule, "Priority") ?? 0,
    ...readFilter(rule),
    copiesDeletions: deletions ? deletions === "Enabled" : isFirstVersion,
    copiesRemovals: removals ? removals === "Enabled" : undefined,
    target: (textAt(rule, "Destination/Bucket") ?? "").replace(ARN, ""),
    others: othersOf(rule, EDITED),
    othersOfTarget: othersOf(childOf(rule, "Destination"), ["Bucket"]),
  };
}

function othersOf(parent: Element | undefined, known: string[]): XmlNode[] {
  return [...(parent?.children ?? [])].filter(child => !known.includes(child.localName)).map(nodeOf);
}

export function setReplication(bucket: string, { role, rules }: Replication): Promise<void> {
  const status = (isEnabled: boolean): XmlNode => ["Status", isEnabled ? "Enabled" : "Disabled"];
  const nodes = rules.map(
    (rule): XmlNode => [
      "Rule",
      [
        ["ID", rule.id],
        ["Priority", rule.priority],
        filterNode(rule.prefix, rule.tags),
        status(rule.isEnabled),
        ...rule.others,
        ["Destination", [["Bucket", ARN + rule.target], ...rule.othersOfTarget]],
        ["DeleteMarkerReplication", [status(rule.copiesDeletions)]],
        ["DeleteReplication", rule.copiesRemovals === undefined ? undefined : [status(rule.copiesRemovals)]],
      ],
    ],
  );
  const body = s3Document("ReplicationConfiguration", [["Role", role], ...nodes]);
  return putDocument(bucket, "replication", rules.length ? body : undefined);
}
