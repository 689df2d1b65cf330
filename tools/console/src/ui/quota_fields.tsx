import { SimpleGrid } from "@mantine/core";
import type { Quota } from "../admin/types";
import { BytesInput } from "./bytes_input";
import { CountInput } from "./count_input";
import { formatBytes, formatCount } from "./format";

interface QuotaFieldsProps {
  quota: Quota;
  /** What is stored now, if that is known. */
  usage?: { bytes: number; objects: number; noncurrentVersions: number };
  onChange: (quota: Quota) => void;
}

/** The quota of a bucket or user. Empty fields mean no limit. */
export function QuotaFields({ quota, usage, onChange }: QuotaFieldsProps) {
  return (
    <SimpleGrid cols={{ base: 1, xs: 2 }} maw={560}>
      <BytesInput
        label="Size"
        description={usage && `Now ${formatBytes(usage.bytes)}`}
        value={quota.bytes}
        onChange={bytes => onChange({ ...quota, bytes })}
      />
      <CountInput
        label="Objects and old versions"
        description={usage && `Now ${formatCount(usage.objects + usage.noncurrentVersions)}`}
        placeholder="For example 1,000,000"
        value={quota.objects}
        onChange={objects => onChange({ ...quota, objects })}
      />
    </SimpleGrid>
  );
}
