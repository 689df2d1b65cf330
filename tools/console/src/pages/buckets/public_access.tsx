/** Marks the buckets that are open to everybody. */

import { Badge } from "@mantine/core";
import { useBucketRights } from "../../admin/queries";
import { pageLink, TextLink } from "../../router";

const KINDS = {
  read: { label: "public", color: "yellow", about: "Anybody can read from this bucket, or from a part of it." },
  write: { label: "public write", color: "red", about: "Anybody can write to this bucket, or to a part of it." },
};
/** Each row of the list has a request of its own. */
const LIST_INTERVAL_MS = 120_000;

export function PublicBadge({ bucket }: { bucket: string }) {
  const access = useBucketRights(bucket, "", LIST_INTERVAL_MS).public;
  if (!access || access === "none") return null;
  const { label, color, about } = KINDS[access];
  return (
    <Badge size="sm" color={color} variant="light" title={about} style={{ flexShrink: 0 }}>
      {label}
    </Badge>
  );
}

export function PublicNote({ bucket, access }: { bucket: string; access: keyof typeof KINDS }) {
  return (
    <>
      {KINDS[access].about} See its{" "}
      <TextLink href={pageLink(["buckets", bucket, "settings", "access"])}>access settings</TextLink>.
    </>
  );
}
