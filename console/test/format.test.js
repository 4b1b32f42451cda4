import assert from "node:assert/strict";
import { test } from "node:test";
import * as text from "../page/lib/format.js";

test("counts are short where there is no room", () => {
  const shown = [0, 9_999, 10_000, 48_210, 99_949, 99_950, 999_499, 999_500, 1_234_567, 2.5e9].map(text.short);
  assert.deepEqual(shown, ["0", "9,999", "10.0k", "48.2k", "99.9k", "100k", "999k", "1.00M", "1.23M", "2.50G"]);
  assert.equal(text.count(1234567), "1,234,567");
  assert.equal(text.count(null), "–");
});

test("sizes have three digits", () => {
  const shown = [0, 1023, 1024, 1536, 1024 * 1023.4, 1 << 20, 5e12].map(text.bytes);
  assert.deepEqual(shown, ["0 B", "1,023 B", "1.00 KiB", "1.50 KiB", "1023 KiB", "1.00 MiB", "4.55 TiB"]);
});

test("times are as long as they need to be", () => {
  const shown = [0, 400, 9_900, 9_960, 38_000, 99_000, 100_000, 7_200_000, 200_000_000].map(text.duration);
  assert.deepEqual(shown, ["0.0 s", "0.4 s", "9.9 s", "10 s", "38 s", "99 s", "2 min", "2.0 h", "2 d"]);
  assert.equal(text.ago(1_000, 1_500), "now");
  assert.equal(text.ago(1_000, 31_000), "30 s ago");
});

test("a drain time is the broker's, and a lag that does not fall has none", () => {
  const never = { empty_in_ms: null };
  assert.equal(text.drain({ unread: 0 }), "empty");
  assert.equal(text.drain({ unread: 5 }), "–");
  assert.equal(text.drain({ unread: 880, suspended_records: 880 }), "880 suspended");
  assert.equal(text.drain({ unread: 919, suspended_records: 880, failing_records: 39 }), "880 suspended, 39 failing");
  assert.equal(text.drain({ unread: 900, failing_records: 39, drain: { empty_in_ms: 11_000 } }), "empty in 11 s, but for the failing");
  assert.equal(text.drain({ unread: 900, suspended_records: 389, drain: { empty_in_ms: 11_000 } }), "empty in 11 s, but for the suspended");
  assert.equal(text.drain({ unread: 5, stalled_ms: 60_000, drain: never }), "stalled");
  assert.equal(text.drain({ unread: 5, suspended: true, drain: never }), "suspended");
  assert.equal(text.drain({ unread: 5, drain: never }), "not catching up");
  assert.equal(text.drain({ unread: 1_000, drain: { empty_in_ms: 20_000 } }), "empty in 20 s");
});

test("a rate has a decimal only below ten", () => {
  assert.equal(text.rate(0), "0/s");
  assert.equal(text.rate(3.14), "3.1/s");
  assert.equal(text.rate(48_210), "48.2k/s");
});

test("ids keep the part that tells them apart", () => {
  assert.equal(text.brief("app-1"), "app-1");
  assert.equal(text.brief("rdkafka-0f1e2d3c-4b5a-6978"), "rdkafka-0f1…a-6978");
  assert.equal(text.brief("rdkafka-0f1e2d3c-4b5a-6978").length, 18);
  assert.equal(text.brief("app-1-0f1e2d3c-4b5a-6978-8796-a5b4c3d2e1f0"), "app-1");
  assert.equal(text.brief("0f1e2d3c-4b5a-6978-8796-a5b4c3d2e1f0"), "0f1e2d3c-4b…d2e1f0");
});

test("words follow the number", () => {
  assert.equal(text.plural(1, "slot"), "1 slot");
  assert.equal(text.plural(2048, "slot"), "2,048 slots");
  assert.equal(text.stamp(-1), "–");
});

test("a slice offset keeps its log offset, also where a double would round it", () => {
  assert.deepEqual(text.offset("3001"), { value: 3001, note: "" });
  for (const slice of [1n, 131_071n]) {
    const typed = String((slice << 46n) + 3001n);
    assert.deepEqual(text.offset(typed), { value: 2 ** 46 + 3001, note: "A slice offset: its log offset is 3,001." });
  }
});

test("a number is read as it is printed, and anything else names its fault", () => {
  assert.deepEqual(["5131", " 5,131 ", "1,000,000", "007"].map(text.wholeNumber), [5131n, 5131n, 1_000_000n, 7n]);
  for (const typed of ["", "2,5", "0,500", "5.131", "1e3", "-1", "0-1", "1,0000"]) {
    assert.equal(text.wholeNumber(typed), null, typed);
    assert.throws(() => text.offset(typed), /is not an offset/);
  }
  assert.throws(() => text.offset(String(2n ** 63n)), /is not an offset/);
});

test("partitions are listed with ranges", () => {
  assert.deepEqual(text.partitions("0-1"), [0, 1]);
  assert.deepEqual(text.partitions(" 7, 2 - 4 3"), [7, 2, 3, 4]);
  assert.equal(text.partitions(" "), null);
  for (const typed of ["3-1", "-1", "1-", "a", "1.5", "1,000", ",", "0-999999999"]) assert.throws(() => text.partitions(typed), /partition/, typed);
});
