import { useQuery, useQueryClient } from "@tanstack/react-query";
import { getLiveRequests } from "../../admin/client";
import {
  addAnswer,
  filterJson,
  type RequestFilter,
  traceFilter,
  type Watch,
  withoutRequests,
} from "../../admin/live_requests";
import { unlessRefused } from "../../ui/queries";

const INTERVAL_MS = 1000;
/** Long enough to look at the slowest ones meanwhile. */
const KEPT_MS = 5 * 60_000;

const queryKey = ["live requests"];

/** Asks every second for the requests since the last answer, and keeps them while the page is open, and a little longer. */
export function useWatch(isPaused: boolean, filter: RequestFilter) {
  const client = useQueryClient();
  const known = () => client.getQueryData<Watch>(queryKey);
  const { data, error, refetch } = useQuery({
    queryKey,
    queryFn: async () => {
      const json = filterJson(filter);
      const answer = await getLiveRequests(traceFilter(filter), known()?.positions[json]);
      // Read again: the list may have been cleared meanwhile.
      return addAnswer(known(), answer, Date.now(), json);
    },
    enabled: !isPaused,
    refetchInterval: unlessRefused(INTERVAL_MS),
    staleTime: 0,
    gcTime: KEPT_MS,
    structuralSharing: false,
    meta: { isFixed: true },
  });
  const clear = () => client.setQueryData<Watch>(queryKey, watch => watch && withoutRequests(watch));
  return { watch: data, error, refetch, clear };
}
