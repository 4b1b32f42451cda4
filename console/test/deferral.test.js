import assert from "node:assert/strict";
import { test } from "node:test";
import { cli } from "../page/lib/cli.js";
import { hasKeepers, keeperIds, lagTiles, startResult } from "../page/lib/deferral.js";

const running = {
  phase: "running",
  keepers: 1,
  backlog: 12_000,
  new_records: 7,
  needs_keepers: false,
  members: [{ member: "a", role: "backlog" }, { member: "b", role: "keeper" }],
};

test("the keepers are those of the deferral, or else those of the quiet partitions", () => {
  assert.deepEqual(keeperIds({ deferral: running, keepers: { members: ["a"] } }), ["b"]);
  assert.deepEqual(keeperIds({ keepers: { members: ["a"] } }), ["a"]);
  assert.deepEqual(keeperIds(null), []);
});

test("only a deferral with keepers can be cancelled", () => {
  const phases = ["starting", "assigning", "running", "cancelled", "ending", "none"];
  assert.deepEqual(phases.map((phase) => hasKeepers({ phase })), [true, true, true, false, false, false]);
  assert.equal(hasKeepers(undefined), false);
});

test("each lag has a tile, which says if the keepers fall behind or are missing", () => {
  assert.deepEqual(lagTiles(running), [["New records", "7", "1 keeper"], ["Backlog", "12,000", "before the boundary"]]);
  assert.equal(lagTiles({ ...running, needs_keepers: true })[0][2], "falling behind");
  assert.equal(lagTiles({ ...running, members: [{ member: "a", role: "both" }] })[0][2], "no keeper");
});

test("a start that was given up or interrupted is no success", () => {
  const state = (deferral) => startResult("g", deferral).state;
  const phases = ["starting", "assigning", "running", "ending", "cancelled", "none"];
  assert.deepEqual(phases.map((phase) => state({ phase })), ["pending", "pending", "done", "done", "failed", "failed"]);
  assert.match(startResult("g", { phase: "none", failure: "a has not revoked" }).text, /Nothing was deferred: a has not revoked\./);
  assert.match(startResult("g", { phase: "starting", waits_for: "a has yet to revoke" }).text, /since a has yet to revoke/);
});

test("the command does what the dialog does", () => {
  assert.equal(cli.defer("g", { keepers: 2, min_lag: null }), "anabranch group defer g --keepers 2 --execute");
  assert.equal(cli.defer("g", { cancel: true }), "anabranch group defer g --cancel --execute");
});
