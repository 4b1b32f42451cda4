import assert from "node:assert/strict";
import { test } from "node:test";
import * as text from "../page/lib/format.js";
import { drainMs, drainWords, loads, ownedWords } from "../page/lib/load.js";

const share = (member, remaining, more = {}) => ({
  member, end: null, slots: 10, remaining, remaining_exact: true, handed_out: 0, ...more,
});
const group = (rates, shares) => ({
  members: Object.entries(rates).map(([member, rate]) => ({ member, rate })),
  partitions: [{ topic: "orders", partition: 0, shares }],
});

test("a member's load is that of all its slices", () => {
  const by = loads(group({ a: 1, b: 1 }, [share("a", 5), share("a", 7, { end: 9, handed_out: 7 })]));
  assert.deepEqual(by.get("a"), { unread: 12, handedOut: 7, slots: 10, partitions: 1, slices: [{ name: "orders-0", slots: 10 }], exact: true });
  assert.equal(by.get("b").unread, 0);
});

test("whole partitions are counted, and slices are named", () => {
  const owned = (sizes) => {
    const partitions = sizes.map((slots, partition) => ({ topic: "orders", partition, shares: [share("a", 0, { slots })] }));
    return ownedWords(loads({ members: [{ member: "a" }], partitions }).get("a"));
  };
  for (const [sizes, words] of [
    [[], "nothing"],
    [[0], "nothing"],
    [[4096, 4096], "2 partitions"],
    [[983, 4096], "1 partition, 24% of orders-0"],
    [[2048, 2048], "50% of orders-0, 50% of orders-1"],
    [[1, 4095], "1 slot of orders-0, 99% of orders-1"],
    [[512, 512, 512], "slices of 3 partitions"],
    [[512, 512, 512, 4096], "1 partition, slices of 3 more"],
  ]) assert.equal(owned(sizes), words);
});

test("a group is done when its slowest member is", () => {
  const drain = (rates, shares) => drainMs(group(rates, shares).members, loads(group(rates, shares)));
  assert.equal(drain({ a: 10, b: 1 }, [share("a", 100), share("b", 30)]), 30_000);
  assert.equal(drain({ a: 10, b: null }, [share("a", 100)]), 10_000, "who has nothing needs no rate");
  assert.equal(drain({ a: 10, b: null }, [share("a", 100), share("b", 1)]), null);
  assert.equal(drain({ a: 0 }, [share("a", 1)]), Infinity);
  assert.equal(drain({ a: null }, []), 0);
});

test("it is said in words", () => {
  assert.deepEqual([0, null, Infinity, 38_000].map((ms) => drainWords(ms, text)), ["empty", "–", "stalled", "38 s"]);
});
