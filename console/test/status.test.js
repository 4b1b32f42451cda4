import assert from "node:assert/strict";
import { test } from "node:test";
import { canResume, orderBadge, splitText, statusBadge, statusText } from "../page/lib/status.js";

const elastic = (more) => ({ mode: "slices", eligible: true, reason: null, paused: false, ...more });
const textOf = (more) => statusText({ group: "billing", elastic: elastic(more) });

test("a group that may be split needs no words", () => {
  assert.equal(textOf({}), "");
  assert.deepEqual(statusBadge(elastic({})), ["elastic: slices", "accent"]);
  assert.equal(canResume(elastic({})), false);
});

test("with the mode off, the gain follows the reason", () => {
  const gain = { text: "3 idle members beside 56,400 records: 14 s instead of 56 s" };
  assert.equal(
    textOf({ mode: "off", eligible: false, reason: "elastic.mode is off", gain }),
    `Not split: elastic.mode is off. What splitting would gain now: ${gain.text}.`,
  );
});

test("a mark is given once, with the way to clear it", () => {
  const marked = { eligible: false, reason: "a member seeks; resume it", never_split: "a member seeks" };
  assert.equal(textOf(marked).split("a member seeks").length, 2);
  assert.match(textOf(marked), /anabranch group resume billing/);
  assert.equal(statusBadge(elastic(marked))[1], "warn");
  assert.equal(canResume(elastic(marked)), true);
});

test("a group's page and its row say whether it is enabled", () => {
  assert.deepEqual(["partition", "key", "none"].map((order) => orderBadge(order)[0]), ["not enabled", "enabled: order key", "enabled: order none"]);
  const cell = (more) => splitText({ members: 2, divided: 0, partitions: 4, ...more });
  assert.equal(cell({}), "–");
  assert.equal(cell({ order: "partition" }), "–");
  assert.equal(cell({ order: "partition", gain: { text: "1 idle member" } }), "would gain");
  assert.equal(cell({ order: "none" }), "enabled");
  assert.equal(cell({ order: "key", divided: 1 }), "1 of 4");
});
