/** Changes that the user starts. Each runs once, however often its button is pressed. */

// biome-ignore lint/style/noRestrictedImports: this is the one place that uses it
import { type MutateOptions, type UseMutationOptions, useMutation } from "@tanstack/react-query";
import { useCallback, useRef } from "react";

let hasClickStartedAction = false;

/**
 * Drops the rest of a double click whose first click has started an action. A quick action has ended by the second
 * click, which would start it again, or hit whatever lay below its dialog.
 */
export function ignoreRepeatedClicks() {
  const filter = (event: MouseEvent) => {
    // `detail` counts the clicks in a row.
    if (event.detail <= 1) hasClickStartedAction = false;
    if (!hasClickStartedAction) return;
    event.preventDefault();
    event.stopPropagation();
  };
  addEventListener("click", filter, { capture: true });
}

/** Says that the present click has had its effect, so that a second click in a row is dropped. */
export function dropRestOfClick() {
  hasClickStartedAction = true;
}

/** As `useMutation`, but a call during a run starts nothing, and gets that run's result. `isPending` is too late for that. */
export function useAction<Result, Input = void>(options: UseMutationOptions<Result, Error, Input>) {
  const mutation = useMutation(options);
  const start = mutation.mutateAsync as (input: Input, then?: MutateOptions<Result, Error, Input>) => Promise<Result>;
  const running = useRef<Promise<Result>>(undefined);
  const mutateAsync = useCallback<typeof start>(
    (input, then) => {
      dropRestOfClick();
      running.current ??= start(input, then).finally(() => {
        running.current = undefined;
      });
      return running.current;
    },
    [start],
  );
  // The error is in `mutation.error`, and is shown from there.
  const mutate = useCallback(
    (...given: Parameters<typeof start>) => void mutateAsync(...given).catch(() => {}),
    [mutateAsync],
  );
  return { ...mutation, mutate, mutateAsync };
}
