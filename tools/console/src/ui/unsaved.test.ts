import assert from "node:assert/strict";
import { test, vi } from "vitest";
import { confirmLeaving, useUnsaved } from "./unsaved";

vi.mock("react", () => ({ useState: (value: unknown) => [value], useLayoutEffect: (effect: () => void) => effect() }));

test("a form that stays is still protected after the user has agreed to leave another one", () => {
  const confirm = vi.fn(() => true);
  vi.stubGlobal("confirm", confirm);
  vi.stubGlobal("addEventListener", () => {});
  const releasePage = useUnsaved(true);
  const releaseDialog = useUnsaved(true);
  assert.ok(confirmLeaving());
  releaseDialog();
  confirm.mockReturnValue(false);
  assert.ok(!confirmLeaving());
  releasePage();
  assert.ok(confirmLeaving());
  vi.unstubAllGlobals();
});
