import { SimpleGrid } from "@mantine/core";
import type { RateLimits } from "../admin/types";
import { BytesInput } from "./bytes_input";
import { CountInput } from "./count_input";

/** Limits of requests of a user or to a bucket. Empty fields mean no limit. */
export function LimitsFields({ limits, onChange }: { limits: RateLimits; onChange: (limits: RateLimits) => void }) {
  return (
    <SimpleGrid cols={{ base: 1, sm: 3 }}>
      <CountInput
        label="Requests per second"
        placeholder="No limit"
        value={limits.requestsPerSecond}
        onChange={requestsPerSecond => onChange({ ...limits, requestsPerSecond })}
      />
      <CountInput
        label="Requests at the same time"
        placeholder="No limit"
        value={limits.concurrentRequests}
        onChange={concurrentRequests => onChange({ ...limits, concurrentRequests })}
      />
      <BytesInput
        label="Bytes per second"
        placeholder="No limit"
        min={1}
        value={limits.bytesPerSecond}
        onChange={bytesPerSecond => onChange({ ...limits, bytesPerSecond })}
      />
    </SimpleGrid>
  );
}
