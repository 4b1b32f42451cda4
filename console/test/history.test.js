import assert from "node:assert/strict";
import { test } from "node:test";
import { BANDS, SPAN_MS, Seen, at, history, streams, tally } from "../page/lib/history.js";
import { LOOSE, MOVING } from "../page/lib/slots.js";

const plain = (member) => ({ shares: [{ member, end: null, slot_runs: [[0, 4095]] }], transits: [], loose: [] });
const halves = (a, b) => ({
  shares: [
    { member: a, end: null, slot_runs: [[0, 2047]] },
    { member: b, end: null, slot_runs: [[2048, 4095]] },
  ],
  transits: [],
  loose: [],
});
const split = (more) => ({
  seq: 1,
  time_ms: 5_000,
  outcome: "decided",
  result: "done",
  handover_ms: 1_000,
  moves: [
    { topic: "t", partition: 0, from: "a", to: "a", slot_runs: [[0, 2047]] },
    { topic: "t", partition: 0, from: "a", to: "b", slot_runs: [[2048, 4095]] },
  ],
  ...more,
});
const shares = (picture) => Object.fromEntries(tally(picture.owners));

test("only changes are kept, and no more than the span", () => {
  const seen = new Seen();
  for (let second = 0; second < 10; second++) seen.note(second * 1000, plain("a"));
  assert.equal(seen.pictures.length, 1);
  seen.note(10_000, halves("a", "b"));
  seen.note(SPAN_MS + 5_000, plain("a"));
  assert.equal(seen.pictures.length, 3, "the first still holds at the edge");
  seen.note(SPAN_MS + 20_000, halves("a", "b"));
  assert.equal(seen.pictures.length, 3);
  assert.equal(seen.pictures[0].at, 10_000);
});

test("what was before follows from the decisions", () => {
  const seen = new Seen();
  seen.note(20_000, halves("a", "b"));
  const pictures = history(seen.pictures, [split()], "t", 0);
  assert.deepEqual(shares(at(pictures, 1_000)), { a: 1 });
  assert.deepEqual(shares(at(pictures, 5_500)), { a: 0.5, [MOVING]: 0.5 });
  assert.deepEqual(shares(at(pictures, 6_500)), { a: 0.5, b: 0.5 });
  assert.deepEqual(shares(at(pictures, 30_000)), { a: 0.5, b: 0.5 });
  assert.equal(pictures[0].owners.length, BANDS);
  assert.deepEqual(pictures.map((one) => Boolean(one.assumed)), [true, false, false, false]);
});

test("other partitions, refusals and what was undone change nothing", () => {
  const seen = new Seen();
  seen.note(20_000, halves("a", "b"));
  for (const decision of [split({ outcome: "refused" }), split({ moves: undefined })]) {
    assert.deepEqual(shares(history(seen.pictures, [decision], "t", 0)[0]), { a: 0.5, b: 0.5 });
  }
  assert.deepEqual(shares(history(seen.pictures, [split()], "t", 1)[0]), { a: 0.5, b: 0.5 });
});

test("hand-overs that overlap stay in order", () => {
  const seen = new Seen();
  seen.note(20_000, halves("a", "b"));
  const later = split({ seq: 2, time_ms: 5_200, handover_ms: 100 });
  const times = history(seen.pictures, [split({ handover_ms: 9_000 }), later], "t", 0).map((one) => one.at);
  assert.deepEqual(times, [...times].sort((a, b) => a - b));
});

test("nothing seen, nothing shown", () => {
  assert.deepEqual(history([], [split()], "t", 0), []);
  assert.equal(at([], 5), null);
});

test("the streams of a river keep their order", () => {
  const owners = ["b", MOVING, "a", null, "b", "b"];
  const order = streams(owners, (id) => ({ a: 0, b: 1 })[id]).map(([owner]) => owner);
  assert.deepEqual(order, ["a", "b", MOVING, null]);
});

test("a member has no part of the past before its split, however fine the cut", () => {
  const thirds = ["a", "b", "c"].map((member, third) => {
    const slots = Array.from({ length: 4096 }, (_, slot) => [slot, slot]);
    return { member, end: null, slot_runs: slots.filter(([slot]) => slot % 3 === third) };
  });
  const seen = new Seen();
  seen.note(20_000, { shares: thirds, transits: [], loose: [] });
  const moves = thirds.map(({ member, slot_runs }) => ({ topic: "t", partition: 0, from: "a", to: member, slot_runs }));
  assert.deepEqual(shares(history(seen.pictures, [split({ moves })], "t", 0)[0]), { a: 1 });
});

test("the past is the same whatever the first picture shows of a first split", () => {
  const unowned = { shares: [], transits: [], loose: [] };
  for (const partition of [plain("a"), plain("b"), unowned]) {
    const seen = new Seen();
    seen.note(5_500, partition);
    for (const decision of [split(), split({ result: null, handover_ms: null })]) {
      const pictures = history(seen.pictures, [decision], "t", 0);
      assert.deepEqual(shares(at(pictures, 1_000)), { a: 1 });
      assert.deepEqual(shares(at(pictures, 5_200)), { a: 0.5, [MOVING]: 0.5 });
    }
  }
});

test("a member that has left keeps its slots in the past", () => {
  const seen = new Seen();
  seen.note(20_000, plain("b"));
  const moves = [{ topic: "t", partition: 0, from: null, to: "b", slot_runs: [[0, 2047]] }];
  const pictures = history(seen.pictures, [split(), split({ seq: 2, time_ms: 10_000, moves })], "t", 0);
  assert.deepEqual(shares(at(pictures, 1_000)), { a: 1 });
  assert.deepEqual(shares(at(pictures, 8_000)), { a: 0.5, b: 0.5 });
  assert.deepEqual(shares(at(pictures, 10_500)), { b: 0.5, [MOVING]: 0.5 });
  assert.deepEqual(shares(at(pictures, 11_500)), { b: 1 });
});

test("a first picture may show a decision that is later by the page's clock", () => {
  const seen = new Seen();
  seen.note(4_900, halves("a", "b"));
  assert.deepEqual(shares(at(history(seen.pictures, [split()], "t", 0), 1_000)), { a: 1 });
});

test("a later grant takes no slots from the past of their owner", () => {
  const seen = new Seen();
  seen.note(4_000, halves("a", "b"));
  const moves = [{ topic: "t", partition: 0, from: null, to: "b", slot_runs: [[0, 2047]] }];
  seen.note(5_500, plain("b"));
  const onward = split({ seq: 2, time_ms: 6_000, moves: [{ ...moves[0], from: "b", to: "c" }] });
  const pictures = history(seen.pictures, [split({ moves }), onward], "t", 0);
  assert.deepEqual(shares(at(pictures, 1_000)), { a: 0.5, b: 0.5 });
});

test("a later split does not give the past to a member that the group's leader has assigned since", () => {
  const seen = new Seen();
  seen.note(1_000, plain("c"));
  seen.note(3_000, plain("a"));
  seen.note(6_000, halves("a", "b"));
  assert.deepEqual(shares(at(history(seen.pictures, [split()], "t", 0), 500)), { c: 1 });
});

test("a decision that was undone leaves the slots with their owner", () => {
  const seen = new Seen();
  seen.note(20_000, plain("a"));
  const pictures = history(seen.pictures, [split({ result: "undone" })], "t", 0);
  assert.deepEqual(pictures.map(shares), [{ a: 1 }, { a: 1 }]);
});

test("slots of an undone decision are not shown with the member that never got them", () => {
  const seen = new Seen();
  seen.note(20_000, plain("c"));
  const from = (owner, slot_runs) => [{ topic: "t", partition: 0, from: owner, to: "c", slot_runs }];
  const toC = split({ seq: 2, time_ms: 8_000, moves: from("a", [[0, 1023]]) });
  const grant = split({ seq: 3, time_ms: 12_000, moves: from(null, [[1024, 4095]]) });
  const pictures = history(seen.pictures, [split({ result: "undone" }), toC, grant], "t", 0);
  assert.deepEqual(shares(at(pictures, 10_000)), { a: 0.75, c: 0.25 });
});

test("a partition whose members have all left has no owner since the last handover, and its owners before", () => {
  const seen = new Seen();
  seen.note(20_000, { shares: [], transits: [], loose: [{ to: null, slot_runs: [[0, 4095]] }] });
  const moves = [{ topic: "t", partition: 0, from: "b", to: "c", slot_runs: [[3072, 4095]] }];
  const pictures = history(seen.pictures, [split(), split({ seq: 2, time_ms: 10_000, moves })], "t", 0);
  assert.deepEqual(shares(at(pictures, 1_000)), { a: 1 });
  assert.deepEqual(shares(at(pictures, 8_000)), { a: 0.5, b: 0.5 });
  assert.deepEqual(shares(at(pictures, 10_500)), { a: 0.5, b: 0.25, [MOVING]: 0.25 });
  assert.deepEqual(shares(at(pictures, 15_000)), { [LOOSE]: 1 });
});
