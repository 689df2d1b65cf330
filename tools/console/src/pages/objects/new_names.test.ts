import assert from "node:assert/strict";
import { test } from "vitest";
import type { ObjectEntry } from "../../s3/objects";
import { folderAndName, folderPrefix, leadsNowhere, newNames } from "./new_names";
import type { Entry } from "./use_listing";

const folder: Entry = { folder: "in/old/" };
const object: Entry = { object: { key: "in/a.txt" } as ObjectEntry };

test("a single entry can get another name, several keep theirs", () => {
  assert.deepEqual(newNames([object], "in/", "out/", "b.txt"), { from: "in/a.txt", to: "out/b.txt" });
  assert.deepEqual(newNames([folder], "in/", "out/", "new"), { from: "in/old/", to: "out/new/" });
  assert.deepEqual(newNames([folder, object], "in/", "out/"), { from: "in/", to: "out/" });
});

test("a folder is written with or without slashes", () => {
  assert.deepEqual(
    ["", "/", "a/b", "/a/b/"].map(typed => folderPrefix(typed, "//x/")),
    ["", "", "a/b/", "a/b/"],
  );
  assert.equal(folderPrefix("//x/", "//x/"), "//x/");
});

test("nothing is moved to where it is, or into itself", () => {
  const both = [object, folder];
  for (const [entries, to, name, expected] of [
    [both, "in/", undefined, "same"],
    [both, "in/old/", undefined, "inside"],
    [both, "in/older/", undefined, undefined],
    [[folder], "in/", "old", "same"],
    [[folder], "in/old/", "old", "inside"],
    [[folder], "in/", "old2", undefined],
    [[object], "in/", "a.txt", "same"],
    [[object], "in/a.txt/", "a.txt", undefined],
  ] as const) {
    assert.equal(leadsNowhere([...entries], newNames([...entries], "in/", to, name)), expected, `${to} ${name}`);
  }
});

test("the marker of a folder stays a folder, and a name has no slash", () => {
  const marker: Entry = { object: { key: "in/sub/empty/" } as ObjectEntry };
  assert.deepEqual(folderAndName(marker), { folder: "in/sub/", name: "empty" });
  assert.deepEqual(newNames([marker], "in/", "out/", "new"), { from: "in/sub/empty/", to: "out/new/" });
});
