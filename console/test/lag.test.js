import assert from "node:assert/strict";
import { test } from "node:test";
import { changes, plot, spanMs } from "../page/lib/lag.js";

test("an unknown value is a gap and not zero", () => {
  const { line, most } = plot([10, 5, null, 0].map((value, x) => ({ x, value })));
  assert.deepEqual([line, most], ["M0.00 0.00h0L1.00 50.00M3.00 100.00h0", 10]);
});

test("the chart grows to an hour", () => {
  assert.deepEqual([0, 61_000, 4e6].map((ms) => spanMs([{ time_ms: 0 }, { time_ms: ms }])), [60_000, 120_000, 3_600_000]);
});

test("fewer slice holders are merges", () => {
  assert.deepEqual(changes({ joined: 0, left: 2, splits: -1 }).map((one) => one.words), ["2 members left", "1 merge"]);
});
