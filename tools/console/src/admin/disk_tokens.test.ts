import assert from "node:assert/strict";
import { test } from "vitest";
import { parseDiskTokens } from "./disk_tokens";

test("the output of `bucketsctl disk prepare` is read", () => {
  const token = "07070707-0707-0707-0707-070707070707,4398046511104@http://node4:9100/mnt/disk1";
  const disk = {
    uuid: "07070707-0707-0707-0707-070707070707",
    endpoint: "http://node4:9100/mnt/disk1",
    capacityBytes: 4398046511104,
  };
  assert.deepEqual(parseDiskTokens(`${token}\n${token}\nnext: start bucketsd\n`), [disk, disk]);
  for (const wrong of ["", "/mnt/disk1", `${token}\nerror: not empty`, "next: start bucketsd"])
    assert.equal(parseDiskTokens(wrong), undefined);
});

test("a path can have spaces, and disks can be in one line", () => {
  const token = "07070707-0707-0707-0707-070707070707,1000@/mnt/new disk";
  assert.deepEqual(
    parseDiskTokens(` ${token} 5 ${token} 6\r\n`)?.map(disk => disk.endpoint),
    ["/mnt/new disk 5", "/mnt/new disk 6"],
  );
});
