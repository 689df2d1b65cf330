import { SimpleGrid } from "@mantine/core";
import type { Quota, QuotaUsage } from "../admin/types";
import { BytesInput } from "./bytes_input";
import { CountInput } from "./count_input";
import { formatBytes, formatCount } from "./format";
import { unlistedUsage } from "./quota_meter";

interface QuotaFieldsProps {
  quota: Quota;
  /** What counts for it now, if that is known. */
  usage?: QuotaUsage;
  onChange: (quota: Quota) => void;
}

/** The quota of a bucket or user. Empty fields mean no limit. */
export function QuotaFields({ quota, usage, onChange }: QuotaFieldsProps) {
  const unlisted = usage && unlistedUsage(usage);
  return (
    <SimpleGrid cols={{ base: 1, xs: 2 }} maw={560}>
      <BytesInput
        label="Size"
        description={usage && `Now ${formatBytes(usage.bytes)}${unlisted && ` (${unlisted})`}`}
        value={quota.bytes}
        onChange={bytes => onChange({ ...quota, bytes })}
      />
      <CountInput
        label="Objects and old versions"
        description={usage && `Now ${formatCount(usage.objects)}`}
        placeholder="For example 1,000,000"
        max={Number.MAX_SAFE_INTEGER}
        value={quota.objects}
        onChange={objects => onChange({ ...quota, objects })}
      />
    </SimpleGrid>
  );
}
