import assert from "node:assert/strict";
import { test } from "vitest";
import { describeExposure, type Openings } from "./exposure";
import { withPublicFolder } from "./public_folders";

const OPENINGS: Openings = {
  policy: withPublicFolder(undefined, "files", "www/"),
  links: [
    { key: "team/", sharesOneContent: false },
    { key: "offer.pdf", sharesOneContent: true },
    { key: "latest.pdf", sharesOneContent: false },
  ],
};

function said(from: string, to: string, isMove = true): string {
  const paths = [{ from, to, isPrefix: from.endsWith("/") }];
  return describeExposure({ bucket: "files", toBucket: "files", isMove, paths }, OPENINGS, OPENINGS).join(" ");
}

test.for([
  ["private/", "www/", /files\/www\/ is public/],
  ["private/", "www/old/", /files\/www\/ is public/],
  ["private/", "", /files\/www\/ is public.*files\/team\/ has a link/],
  ["secret", "team/secret", /files\/team\/ has a link/],
  ["draft.pdf", "latest.pdf", /latest.pdf has a link/],
  ["www/", "site/", /files\/www\/ stays public/],
  ["team/", "group/", /team\/ stays with the former name, and shares/],
  ["offer.pdf", "old.pdf", /offer.pdf stays with the former name\.$/],
] as const)("a move from %s to %s needs consent", ([from, to, expected]) => {
  assert.match(said(from, to), expected);
});

test.for([
  ["private/", "other/"],
  ["secret", "www"],
  ["secret", "offer.pdf"],
  ["www/a", "www/b"],
  ["www/a", "private/a"],
  ["team/a/", "team/b/"],
] as const)("a move from %s to %s opens nothing", ([from, to]) => {
  assert.equal(said(from, to), "");
});

test("a copy leaves nothing behind, and the same name in another bucket is another place", () => {
  assert.equal(said("team/", "group/", false), "");
  const paths = [{ from: "team/a", to: "team/a", isPrefix: false }];
  const transfer = { bucket: "other", toBucket: "files", isMove: false, paths };
  assert.match(describeExposure(transfer, { links: [] }, OPENINGS).join(), /has a link/);
  assert.match(describeExposure(transfer, { links: [] }, { links: [], isPartlyPublic: true }).join(), /Parts of files/);
  assert.match(describeExposure(transfer, { links: [] }, { links: [], hasUnnamedLinks: true }).join(), /have a link/);
});
