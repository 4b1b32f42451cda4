import assert from "node:assert/strict";
import { test } from "node:test";
import { indentJson } from "../page/lib/json.js";
import { parseSettings } from "../page/lib/pairs.js";
import { Search } from "../page/lib/search.js";

const indented = (text) => indentJson(text)?.map((piece) => piece.text).join("");

test("JSON is indented with every digit, escape and repeated name as it was", () => {
  assert.equal(
    indented(String.raw` {"a":1.10,"a":"\",{\u00e4","b":[ ],"c":[9007199254740993]}`),
    String.raw`{
  "a": 1.10,
  "a": "\",{\u00e4",
  "b": [],
  "c": [
    9007199254740993
  ]
}`,
  );
  for (const other of ["", "12", '{"a":', "[1] [2]"]) assert.equal(indentJson(other), null);
  assert.ok(indented("[".repeat(2000) + "]".repeat(2000)).length < 200_000);
});

test("settings are one NAME=VALUE a line", () => {
  assert.deepEqual(parseSettings(" a = 1 \n\nb=x=y\nc="), { a: "1", b: "x=y", c: "" });
  assert.throws(() => parseSettings("a=1\nb"), /line 2/);
  assert.throws(() => parseSettings("a=1\na=2"), /a is set twice/);
});

test("a search continues where its last step ended, also after a step that was stopped", async () => {
  const requests = [];
  const stopping = new AbortController();
  const send = async (request) => {
    if (requests.push(request) === 2) stopping.abort();
    const end = (request.ranges?.[0].end ?? 30) - 10;
    return { records: [end], remaining: end > 0 ? [{ partition: 0, start: 0, end }] : [], tail: [], searched: 10, unreadable_batches: 0 };
  };
  const search = new Search(send, { key: "k", partition: 0 });
  const found = [];
  await assert.rejects(search.page(5, stopping.signal, (records) => found.push(...records)));
  assert.deepEqual([search.searched, search.total, search.isComplete], [10, 30, false]);
  await search.page(5, new AbortController().signal, (records) => found.push(...records));
  assert.deepEqual([found, search.searched, search.isComplete], [[20, 10, 0], 30, true]);
  assert.equal(JSON.stringify(requests.at(-1)), '{"key":"k","ranges":[{"partition":0,"start":0,"end":10}],"limit":4}');
});
