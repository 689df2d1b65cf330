import assert from "node:assert/strict";
import { test, vi } from "vitest";
import { ignoreRepeatedClicks, useAction } from "./use_action";

vi.mock("react", () => ({ useRef: (current: unknown) => ({ current }), useCallback: (callback: unknown) => callback }));
vi.mock("@tanstack/react-query", () => ({
  useMutation: ({ mutationFn }: { mutationFn: unknown }) => ({ mutateAsync: mutationFn }),
}));

test("an action does not start again while it runs, but does after a failure", async () => {
  const mutationFn = vi.fn(() => Promise.reject(new Error("refused")));
  const action = useAction({ mutationFn });
  action.mutate();
  await assert.rejects(action.mutateAsync(), /refused/);
  assert.equal(mutationFn.mock.calls.length, 1);
  await assert.rejects(action.mutateAsync(), /refused/);
  assert.equal(mutationFn.mock.calls.length, 2);
});

test("the second click of a double click is dropped only if the first has started an action", () => {
  const listen = vi.fn();
  vi.stubGlobal("addEventListener", listen);
  ignoreRepeatedClicks();
  const arrives = (detail: number) => {
    const stopPropagation = vi.fn();
    listen.mock.calls[0]?.[1]({ detail, stopPropagation, preventDefault: () => {} });
    return stopPropagation.mock.calls.length === 0;
  };
  assert.deepEqual([arrives(1), arrives(2), arrives(1)], [true, true, true]);
  useAction({ mutationFn: async () => {} }).mutate();
  assert.deepEqual([arrives(2), arrives(3), arrives(1)], [false, false, true]);
  vi.unstubAllGlobals();
});
