import assert from "node:assert/strict";
import { test } from "node:test";
import { apartTiles } from "../page/lib/apart.js";
import { keeperIds } from "../page/lib/deferral.js";

const loud = { quiet_records: 7, slowed_records: 12_000, suspended_records: 0, keepers: ["a"], details: [], warnings: [] };

test("the quiet records always have a tile, and the others while there are some", () => {
  assert.deepEqual(apartTiles(loud), [["Quiet", "7", "1 keeper"], ["Loud or limited", "12,000", "set apart"]]);
  const partition = { ...loud, quiet_records: 0, slowed_records: 0, suspended_records: 5, keepers: [] };
  assert.deepEqual(apartTiles(partition), [["Quiet", "0", "without a brake"], ["Suspended", "5", "for no member"]]);
  assert.deepEqual(apartTiles({ ...loud, slowed_records: 0, failing_records: 39 })[1], ["Failing", "39", "set aside"]);
  assert.deepEqual(apartTiles(undefined), []);
});

test("a brake on a partition leaves the keepers of quiet partitions marked", () => {
  assert.deepEqual(keeperIds({ apart: loud }), ["a"]);
  assert.deepEqual(keeperIds({ apart: { ...loud, keepers: [] }, keepers: { members: ["b"] } }), ["b"]);
});
