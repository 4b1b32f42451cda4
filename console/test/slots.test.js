import assert from "node:assert/strict";
import { test } from "node:test";
import * as text from "../page/lib/format.js";
import { Owners } from "../page/lib/owners.js";
import * as slots from "../page/lib/slots.js";

const share = (member, runs, more = {}) => ({
  member,
  end: null,
  slots: slots.size(runs),
  slot_runs: runs,
  remaining: 0,
  remaining_exact: true,
  handed_out: 0,
  ...more,
});

const partition = (more) => ({
  topic: "t",
  partition: 0,
  form: "divided",
  lag: 0,
  shares: [],
  transits: [],
  loose: [],
  ...more,
});

test("a band belongs to whoever has most of its slots", () => {
  const divided = partition({
    shares: [share("a", [[0, 1023], [2048, 2057]]), share("b", [[1024, 2047]])],
    transits: [{ from: "a", to: "b", slot_runs: [[2058, 3071]] }],
    loose: [{ to: null, slot_runs: [[3072, 3583]] }],
  });
  const owners = slots.bandOwners(divided, 8);
  assert.deepEqual(owners, ["a", "a", "b", "b", slots.MOVING, slots.MOVING, slots.LOOSE, null]);
  const runs = slots.runsOf(owners);
  assert.deepEqual(runs[0], { owner: "a", from: 0, to: 2 });
  assert.equal(runs.length, 5);
});

test("a slice that is being worked off owns no slots any more", () => {
  const divided = partition({ shares: [share("a", [[0, 4095]], { end: 10 }), share("b", [[0, 4095]])] });
  assert.deepEqual(slots.bandOwners(divided, 2), ["b", "b"]);
});

test("every band has an owner when the 4,096 slots alternate", () => {
  const odd = Array.from({ length: 2048 }, (_, i) => [2 * i, 2 * i]);
  const even = Array.from({ length: 2048 }, (_, i) => [2 * i + 1, 2 * i + 1]);
  const divided = partition({ shares: [share("a", odd), share("b", even)] });
  const owners = slots.bandOwners(divided, 256);
  assert.equal(owners.filter((owner) => owner === "a" || owner === "b").length, 256);
});

test("there is one path for each owner", () => {
  const paths = slots.barPaths([[["a", 100]], [], [["a", 25]]], 10);
  assert.equal(paths.get("a"), "M0 10v-10h1v10zM2 10v-5h1v5z");
  assert.equal(paths.has("b"), false, "nothing left, nothing painted");
});

test("a bar has the colours of the owners of its records, whoever has most of its slots", () => {
  const shares = [share("a", [[0, 0]]), share("b", [[1, 4095]])];
  const stacks = slots.stacks(partition({ shares, bands: { unread: [100], by_member: { a: [[0, 90]], b: [[0, 10]] } } }));
  assert.deepEqual([...slots.barPaths(stacks, 10)], [["a", "M0 10v-9h1v9z"], ["b", "M0 1v-1h1v1z"]]);
});

test("the owner of a single slot keeps a band", () => {
  const shares = [share("a", [[0, 0]]), share("b", [[1, 4095]])];
  assert.deepEqual(slots.bandOwners(partition({ shares }), 4, true), ["a", "b", "b", "b"]);
});

test("shares add up by member, what is worked off included", () => {
  const divided = partition({
    shares: [
      share("a", [[0, 2047]], { end: 5, remaining: 3, handed_out: 3 }),
      share("a", [[0, 1023]], { remaining: 7 }),
      share("b", [[1024, 4095]], { remaining: 20, remaining_exact: false }),
    ],
    transits: [{ from: "a", to: "b", slots: 0, remaining: 2, slot_runs: [] }],
  });
  assert.deepEqual(slots.shares(divided), [
    { member: "b", slots: 3072, unread: 20, handedOut: 0, exact: false },
    { member: "a", slots: 1024, unread: 10, handedOut: 3, exact: true },
  ]);
  assert.equal(slots.unread({ ...divided, unread: 52 }), 52, "with suspended records, which no member has");
  assert.equal(slots.unread(partition({ form: "plain", lag: 9 })), 9, "from a node that sends only the lag");
});

test("one hot band stands out, many warm ones do not", () => {
  const even = new Array(256).fill(100);
  assert.equal(slots.hottest(even), null);
  even[17] = 10_000;
  assert.equal(slots.hottest(even).band, 17);
  assert.equal(slots.hottest(new Array(256).fill(0)), null);
});

test("the picture can be read out", () => {
  const owners = new Owners();
  owners.note([{ member: "m1", client_id: "app-1" }, { member: "m2", client_id: "app-2" }]);
  const divided = partition({
    unread: 1205,
    shares: [share("m1", [[0, 2047]], { remaining: 1200 })],
    transits: [{ from: "m1", to: "m2", slots: 128, remaining: 5, slot_runs: [] }],
    loose: [{ slots: 1, remaining: 0, to: null, slot_runs: [] }, { slots: 9, remaining: 0, to: "m2", slot_runs: [] }],
  });
  assert.equal(
    slots.sentence(divided, owners, text),
    "t partition 0: 1,205 unread. A app-1 has 2,048 slots with 1,200 unread; " +
      "128 slots in transit from A app-1 to B app-2; 1 slot without an owner; 9 slots in transit to B app-2.",
  );
});

test("proportional bands add up to the slots of interleaved owners", () => {
  const every = (first, last) => Array.from({ length: 1024 }, (_, n) => [n * 4 + first, n * 4 + last]);
  const shares = [{ member: "a", slot_runs: every(0, 2) }, { member: "b", slot_runs: every(3, 3) }];
  const owners = slots.bandOwners({ shares, transits: [], loose: [] }, 128, true);
  assert.equal(owners.filter((owner) => owner === "b").length, 32);
});
