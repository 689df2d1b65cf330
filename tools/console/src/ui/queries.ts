/** How answers are cached and repeated, and what happens after a change. */

import { notifications } from "@mantine/notifications";
import { MutationCache, QueryClient } from "@tanstack/react-query";
import { mayPass } from "../aws/request";
import { Declined } from "./consent";
import { isTimeout, messageOf } from "./errors";

declare module "@tanstack/react-query" {
  interface Register {
    queryMeta: {
      /** Whether the answer stays as it is, or the request must not be repeated. */
      isFixed?: boolean;
    };
    mutationMeta: {
      /** Shown when the change has succeeded. */
      done?: string;
      /** Whether the component shows the error itself. */
      showsError?: boolean;
      /** Whether the change counts as pending until its result is shown. */
      awaitsRefresh?: boolean;
    };
  }
}

/** How often everything is asked again that has no interval of its own, so that nobody has to load the page again. */
export const INTERVAL_MS = 30_000;
const AFTER_ERROR_MS = 5000;
/** As long as there was no answer at all. Each new request takes the error off the page until it fails, too. */
const WITHOUT_ANSWER_MS = 15_000;

/** For what is asked again and again: only a refusal ends it. */
export function unlessRefused(intervalMs: number) {
  return ({ state: { data, error } }: { state: { data?: unknown; error: Error | null } }) => {
    if (!error) return intervalMs;
    return mayPass(error) && (data === undefined ? WITHOUT_ANSWER_MS : Math.min(intervalMs, AFTER_ERROR_MS));
  };
}

/** Asks again for everything that is shown: a change may affect any of it. Returns when the answers are there. */
export function refresh(): Promise<void> {
  return queryClient.invalidateQueries({ predicate: query => !query.meta?.isFixed });
}

/** Shows the error of an action that has no place for it on the page. */
export function announceError(error: unknown) {
  if (!(error instanceof Declined)) notifications.show({ message: messageOf(error), color: "red", autoClose: 10_000 });
}

export const queryClient: QueryClient = new QueryClient({
  defaultOptions: {
    queries: {
      staleTime: 2000,
      refetchInterval: query => !query.meta?.isFixed && unlessRefused(INTERVAL_MS)(query),
      // What the server refuses once, it refuses again. After a timeout people have waited long enough.
      retry: (count, error) => count < 2 && mayPass(error) && !isTimeout(error),
      networkMode: "always",
    },
    mutations: { networkMode: "always" },
  },
  mutationCache: new MutationCache({
    onSuccess: async (_data, _variables, _result, mutation) => {
      const refreshed = refresh();
      if (mutation.meta?.awaitsRefresh) await refreshed;
      if (mutation.meta?.done) notifications.show({ message: mutation.meta.done, color: "green" });
    },
    onError: (error, _variables, _result, mutation) => {
      if (!mutation.meta?.showsError) announceError(error);
    },
  }),
});
