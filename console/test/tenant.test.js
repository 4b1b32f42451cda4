import assert from "node:assert/strict";
import { test } from "node:test";
import { brakeKey, isSampleDue, keyLabel, mayHaveTenant, suspendableKey, tenantCommand } from "../page/lib/tenant.js";

test("only a consumer group with a backlog and no deferral is sampled, once a minute", () => {
  assert.equal(mayHaveTenant({ unread: 500, enabled: false }), true);
  for (const health of [{ unread: 499, enabled: true }, { unread: 500 }, { unread: 500, enabled: true, deferral: {} }]) assert.equal(mayHaveTenant(health), false);
  assert.deepEqual([isSampleDue(null, 0), isSampleDue(0, 59_999), isSampleDue(0, 60_000)], [true, false, true]);
});

test("a key is given to a brake so that the broker reads the same bytes", () => {
  const keys = [{ text: "acme" }, { text: "ff00", hex: true }, { text: "0x41" }, { text: "a\n" }, { text: "long", cut: true }, { text: "" }, null];
  assert.deepEqual(keys.map(brakeKey), ["acme", "0xff00", "0x30783431", "0x610a", null, null, null]);
});

test("a row shows every key, and offers a suspension only where the broker does", () => {
  const keys = [{ text: "<b>" }, { text: "ff", hex: true }, { text: "" }, { text: "long", cut: true }, { text: "ü".repeat(81) }];
  assert.deepEqual(keys.map(keyLabel), ["<b>", "0xff", '""', "long…", `${"ü".repeat(80)}…`]);
  const key = { text: "acme" };
  assert.deepEqual([{ key, may_suspend_key: true }, { key }, {}].map(suspendableKey), ["acme", null, null]);
});

test("the command is complete and quoted", () => {
  const tenant = { topic: "t", order_by: "header:tenant", accept: [], sentences: [] };
  assert.equal(tenantCommand("jobs", tenant), "anabranch group enable jobs --order-by header:tenant --keepers 1");
  assert.equal(
    tenantCommand("-j", { ...tenant, order_by: "t=header:$org;key", accept: ["client", "seeks"] }),
    "anabranch group enable --order-by 't=header:$org;key' --keepers 1 --accept client,seeks -- -j",
  );
});
