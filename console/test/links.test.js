import assert from "node:assert/strict";
import { test } from "node:test";
import { parseLink, searchLink } from "../page/lib/links.js";

test("a link keeps any text of a search", () => {
  const value = "a/b?c=d&e #%+ü";
  const { parts, query } = parseLink(searchLink("orders", { key: "", value }));
  assert.deepEqual([parts, [...query]], [["topics", "orders"], [["value", value]]]);
});

test("a broken link still leads to a page", () => {
  assert.deepEqual(parseLink("#/groups/100%").parts, ["groups", "100%"]);
});
