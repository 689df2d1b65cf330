import { childrenOf, numberAt, s3Document, textAt, type XmlNode } from "../aws/xml";
import { getDocument, putDocument } from "./documents";
import { conditionsOf, filterNode, readFilter } from "./rule_filter";
import type { Tags } from "./tags";

/** What happens to the objects that match, and when. Everything that the server supports is here, so that saving loses nothing. */
export interface LifecycleRule {
  id: string;
  isEnabled: boolean;
  prefix: string;
  tags: Tags;
  largerThan?: number;
  smallerThan?: number;
  expireAfterDays?: number;
  /** `2026-12-31T00:00:00Z` */
  expireAt?: string;
  /** Removes delete markers that hide no version any more. */
  removesDeleteMarkers: boolean;
  expireVersionsAfterDays?: number;
  keptVersions?: number;
  /** Set if the rule on the server keeps a number of old versions and has no days for the others. It is not saved. */
  isStoredWithoutDays?: true;
  abortUploadsAfterDays?: number;
  transitions: Transition[];
}

/** When objects, or their old versions, get another storage class. */
export interface Transition {
  isOfOldVersions: boolean;
  storageClass: string;
  afterDays?: number;
  /** In place of `afterDays`. */
  at?: string;
  keptVersions?: number;
}

export const NEW_RULE: LifecycleRule = {
  id: "",
  isEnabled: true,
  prefix: "",
  tags: [],
  removesDeleteMarkers: false,
  transitions: [],
};

export async function getLifecycle(bucket: string): Promise<LifecycleRule[]> {
  return childrenOf(await getDocument(bucket, "lifecycle"), "Rule").map(ruleOf);
}

function ruleOf(rule: Element): LifecycleRule {
  const all = conditionsOf(rule);
  const read: LifecycleRule = {
    id: textAt(rule, "ID") ?? "",
    isEnabled: textAt(rule, "Status") === "Enabled",
    ...readFilter(rule),
    largerThan: numberAt(all, "ObjectSizeGreaterThan"),
    smallerThan: numberAt(all, "ObjectSizeLessThan"),
    expireAfterDays: numberAt(rule, "Expiration/Days"),
    expireAt: textAt(rule, "Expiration/Date"),
    removesDeleteMarkers: textAt(rule, "Expiration/ExpiredObjectDeleteMarker") === "true",
    expireVersionsAfterDays: numberAt(rule, "NoncurrentVersionExpiration/NoncurrentDays"),
    keptVersions: numberAt(rule, "NoncurrentVersionExpiration/NewerNoncurrentVersions"),
    abortUploadsAfterDays: numberAt(rule, "AbortIncompleteMultipartUpload/DaysAfterInitiation"),
    transitions: [...childrenOf(rule, "Transition"), ...childrenOf(rule, "NoncurrentVersionTransition")].map(
      transitionOf,
    ),
  };
  return deletesVersionsAtOnce(read) ? { ...read, isStoredWithoutDays: true } : read;
}

function transitionOf(step: Element): Transition {
  return {
    isOfOldVersions: step.localName !== "Transition",
    storageClass: textAt(step, "StorageClass") ?? "",
    afterDays: numberAt(step, "Days") ?? numberAt(step, "NoncurrentDays"),
    at: textAt(step, "Date"),
    keptVersions: numberAt(step, "NewerNoncurrentVersions"),
  };
}

function transitionNode({ isOfOldVersions, storageClass, afterDays, at, keptVersions }: Transition): XmlNode {
  const when: XmlNode[] = isOfOldVersions
    ? [
        ["NewerNoncurrentVersions", keptVersions],
        ["NoncurrentDays", afterDays],
      ]
    : [
        ["Date", at],
        ["Days", afterDays],
      ];
  return [isOfOldVersions ? "NoncurrentVersionTransition" : "Transition", [...when, ["StorageClass", storageClass]]];
}

export function lifecycleDocument(rules: LifecycleRule[]): string {
  return s3Document("LifecycleConfiguration", rules.map(nodeOf));
}

export function setLifecycle(bucket: string, rules: LifecycleRule[]): Promise<void> {
  return putDocument(bucket, "lifecycle", rules.length ? lifecycleDocument(rules) : undefined);
}

function nodeOf(rule: LifecycleRule): XmlNode {
  const sizes: XmlNode[] = [
    ...(rule.largerThan === undefined ? [] : [["ObjectSizeGreaterThan", rule.largerThan] as XmlNode]),
    ...(rule.smallerThan === undefined ? [] : [["ObjectSizeLessThan", rule.smallerThan] as XmlNode]),
  ];
  const expiration: XmlNode[] = [
    ["Date", rule.expireAt],
    ["Days", rule.expireAfterDays],
    ["ExpiredObjectDeleteMarker", rule.removesDeleteMarkers || undefined],
  ];
  const versions: XmlNode[] = [
    ["NewerNoncurrentVersions", rule.keptVersions],
    ["NoncurrentDays", rule.expireVersionsAfterDays],
  ];
  const abort: XmlNode[] = [["DaysAfterInitiation", rule.abortUploadsAfterDays]];
  return [
    "Rule",
    [
      ["ID", rule.id || undefined],
      filterNode(rule.prefix, rule.tags, sizes),
      ["Status", rule.isEnabled ? "Enabled" : "Disabled"],
      ["Expiration", unlessEmpty(expiration)],
      ["NoncurrentVersionExpiration", unlessEmpty(versions)],
      ["AbortIncompleteMultipartUpload", unlessEmpty(abort)],
      ...rule.transitions.map(transitionNode),
    ],
  ];
}

function unlessEmpty(nodes: XmlNode[]): XmlNode[] | undefined {
  return nodes.some(([, content]) => content !== undefined) ? nodes : undefined;
}

function deletesVersionsAtOnce(rule: LifecycleRule): boolean {
  return rule.keptVersions !== undefined && rule.expireVersionsAfterDays === undefined;
}

/** Whether an edit has made the rule delete old versions at once. Whoever clears the days wants to stop the deletion instead. */
export function lacksVersionDays(rule: LifecycleRule): boolean {
  return deletesVersionsAtOnce(rule) && !rule.isStoredWithoutDays;
}

/** S3 refuses a rule that both deletes objects and removes delete markers. */
export function mixesExpirations({ expireAfterDays, expireAt, removesDeleteMarkers }: LifecycleRule): boolean {
  return Boolean(removesDeleteMarkers && (expireAfterDays || expireAt));
}

/** Whether the rule does anything. */
export function hasAction(rule: LifecycleRule): boolean {
  const { expireAfterDays, expireAt, removesDeleteMarkers, expireVersionsAfterDays, abortUploadsAfterDays } = rule;
  const expiresVersions = expireVersionsAfterDays || rule.keptVersions;
  return Boolean(
    rule.transitions.length ||
      expireAfterDays ||
      expireAt ||
      removesDeleteMarkers ||
      expiresVersions ||
      abortUploadsAfterDays,
  );
}

/** The rule in words. */
export function describeRule(rule: LifecycleRule): string {
  const days = (count: number) => (count === 1 ? "1 day" : `${count} days`);
  const actions = [
    ...rule.transitions.map(({ isOfOldVersions, storageClass, afterDays = 0, at, keptVersions }) => {
      const when = at ? `on ${at.slice(0, 10)}` : afterDays ? `after ${days(afterDays)}` : "at once";
      const kept = keptVersions ? `, except the newest ${keptVersions}` : "";
      return `moves ${isOfOldVersions ? "old versions" : "objects"} to ${storageClass || "…"} ${when}${kept}`;
    }),
    rule.expireAfterDays && `deletes objects after ${days(rule.expireAfterDays)}`,
    rule.expireAt && `deletes objects on ${rule.expireAt.slice(0, 10)}`,
    rule.expireVersionsAfterDays &&
      `deletes old versions after ${days(rule.expireVersionsAfterDays)}${rule.keptVersions ? `, except the newest ${rule.keptVersions}` : ""}`,
    !rule.expireVersionsAfterDays &&
      rule.keptVersions &&
      `deletes old versions, except the newest ${rule.keptVersions}`,
    rule.removesDeleteMarkers && "removes delete markers without older versions",
    rule.abortUploadsAfterDays && `removes incomplete uploads after ${days(rule.abortUploadsAfterDays)}`,
  ];
  const text = actions.filter(Boolean).join("; ") || "does nothing yet";
  return text[0]?.toUpperCase() + text.slice(1);
}
