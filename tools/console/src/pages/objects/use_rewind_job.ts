import { useQuery } from "@tanstack/react-query";
import { getBatchJobs } from "../../admin/client";
import type { BatchJob } from "../../admin/types";
import { unlessRefused } from "../../ui/queries";

const POLL_MS = 1000;

/** Follows a job until it has ended. `started` is the answer to the request that started the job. */
export function useRewindJob(started: BatchJob | undefined): { job?: BatchJob; error: Error | null } {
  const { data, error } = useQuery({
    queryKey: ["batch job", started?.id],
    queryFn: async (): Promise<BatchJob> => {
      const job = (await getBatchJobs()).find(({ id }) => id === started?.id);
      if (!job) throw new Error("The job is no longer in the list of batch jobs.");
      return job;
    },
    enabled: started !== undefined,
    refetchInterval: query => !hasEnded(query.state.data) && unlessRefused(POLL_MS)(query),
  });
  return { job: data ?? started, error };
}

/** A job that is paused or has failed can still be resumed. */
export function hasEnded(job: BatchJob | undefined): boolean {
  return job?.state === "done" || job?.state === "cancelled";
}
