import assert from "node:assert/strict";
import { test } from "node:test";
import { consoleUrl, ownerOf } from "../page/lib/upstream.js";

test("a standby names the owner of its own shard, or says why it cannot", () => {
  const of = (owner, http) => ownerOf({ node_id: 7, shard: 1, shards: [{ shard: 0, owner: 3, http: "a:9099" }, { shard: 1, owner, http }] });
  assert.equal(of(8, "b:9100").address, "b:9100");
  assert.deepEqual(of(8, null), { words: "The owner, node 8, has no HTTP port.", address: null });
  assert.match(of(null, null).words, /no owner/);
  assert.equal(of(7, "c:9100").address, null);
  assert.match(ownerOf({ node_id: 7, shard: 1, shards: [] }).words, /no owner/);
});

test("a link to another console keeps the scheme and the page", () => {
  assert.equal(consoleUrl("[::1]:9100", { protocol: "https:", hash: "#/groups/a" }), "https://[::1]:9100/#/groups/a");
});
