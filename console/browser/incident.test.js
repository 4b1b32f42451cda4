// The console during an incident: a stalled member, a hot key, and the links that an operator passes on.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Broker, until } from "./broker.js";
import { launch, nameless, open, shots } from "./page.js";

let broker;
let browser;

before(async () => {
  [broker, browser] = await Promise.all([Broker.start(process.env.ANABRANCH), launch()]);
  await broker.run(["topic", "create", "orders"]);
  const line = (n) => `${n % 5 ? "<b>big" : `customer-${n % 997}`}:{"order":${n},"city":"${n === 7 ? "Z\\u00fcrich" : "Bern"}","note":"${"x".repeat(200)}"}\n`;
  await broker.run(["produce", "orders", "--input", "kv"], Array.from({ length: 20_000 }, (_, n) => line(n)).join(""));
});

after(async () => {
  await browser?.close();
  await broker?.stop();
});

test("a hot key is named, and the record of a stalled member is opened and skipped", { timeout: 240_000 }, async () => {
  await broker.enable("billing");
  const members = [1, 2].map(() => broker.member("orders", "billing", 60_000));
  const { page, faults, close } = await open(browser, `${broker.url}/#/groups/billing`);
  page.setDefaultTimeout(100_000);
  const state = page.getByRole("region", { name: "State of the group" });
  await state.getByText(/key "<b>big" has about \d+ % of/).waitFor();
  const chart = page.getByRole("region", { name: "Lag over time" });
  for (const name of [/members? joined$/, /1 split$/, /^Records: [\d,]+ now/, /^Age of the oldest record: \d/]) await chart.getByRole("img", { name }).first().waitFor();
  await shots(page, "hot-key");

  for (const member of members) member.stall();
  await state.getByText(/^Group billing has been stalled for/).waitFor();
  await page.getByRole("row", { name: /stuck \d+ s [\d,]+ 0\/s stalled/ }).first().waitFor();
  assert.equal(await page.getByText(/empty in/).count(), 0);
  for (const command of ["group explain billing", "top --once"]) assert.match(await broker.run(command.split(" ")), /^Group billing has been stalled for/m);
  assert.deepEqual(await nameless(page), []);
  await shots(page, "stalled");
  const hasStall = async () => (await broker.api("groups/billing/history")).entries.some((entry) => entry.kind === "stall");
  await until(hasStall, "a stall in the history");

  const { offset, key } = (await broker.api("groups/billing/health")).stalls[0];
  const row = state.getByRole("listitem").filter({ has: page.getByText(`orders-0, offset ${offset}`, { exact: true }) });
  await row.getByText(key.text, { exact: true }).waitFor();
  await row.getByRole("button", { name: `Suspend key ${key.text}` }).waitFor();
  await row.getByRole("link", { name: "Open the record" }).click();
  await page.getByText(`"order": ${offset},`).waitFor();
  await page.goBack();
  await row.getByRole("button", { name: "Skip…" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByText(`"order": ${offset},`).waitFor();
  assert.equal(await dialog.getByRole("button", { name: "Skip" }).isDisabled(), true);
  await dialog.getByLabel("will not process").check();
  await shots(page, "skip");
  // The first response is that of a node which is still taking the group from Kafka.
  await page.evaluate(() => {
    const real = window.fetch;
    window.fetch = async (url, options) => {
      if (!String(url).endsWith("/skip")) return real(url, options);
      window.fetch = real;
      return Response.json({ error: { code: "unavailable", message: "not yet" } }, { status: 503, headers: { "retry-after": "1" } });
    };
  });
  await dialog.getByRole("button", { name: "Skip" }).click();
  await page.getByText(`Skipped offset ${offset} of orders-0.`).waitFor();
  await row.waitFor({ state: "detached" });

  // The member hangs, so it stalls at its next record, which is a good one.
  await state.getByText(/^Restart the member billing-\d\. It has not polled/).waitFor();
  const next = (await broker.api("groups/billing/health")).stalls.find((stall) => stall.needs_restart);
  const nextRow = state.getByRole("listitem").filter({ has: page.getByText(`orders-0, offset ${next.offset}`, { exact: true }) });
  await nextRow.getByRole("link", { name: "Open the record" }).waitFor();
  assert.equal(await nextRow.getByRole("button", { name: "Skip…" }).count(), 0);
  await assert.rejects(broker.run(["group", "skip", "billing", "orders:0", String(next.offset)]), /Restart the member/);
  assert.doesNotMatch(await broker.run(["group", "explain", "billing"]), new RegExp(`orders:0 ${next.offset}\\b`));

  const past = page.getByRole("region", { name: "Who had what" });
  const lookUp = past.getByRole("button", { name: "Look up" });
  await lookUp.click();
  await past.getByText(`an operator skipped the record at offset ${offset} of orders-0`).waitFor();
  await shots(page, "events");
  await past.getByLabel("Record key").fill("<b>big");
  await lookUp.click();
  await past.getByText(/has key "<b>big" of orders-0 now/).waitFor();
  await shots(page, "owners");
  await past.getByLabel("At local time").fill("2020-01-02T03:00");
  await lookUp.click();
  await past.getByText("The history does not reach back to that time.").waitFor();

  await state.getByRole("link", { name: "Show the key's records" }).click();
  await page.getByText(/^50 records/).waitFor();
  assert.equal(await page.getByRole("cell", { name: "<b>big", exact: true }).count(), 50);
  await close();
  assert.deepEqual(faults, []);
});

test("the link of a search repeats it, and a record has a page", { timeout: 120_000 }, async () => {
  const { page, faults, close } = await open(browser, `${broker.url}/#/topics/orders?time=2020-01-02T03:04:05Z`);
  await page.getByText(/^50 records, oldest first/).waitFor();
  await page.getByLabel("Value contains").fill("zürich");
  await page.getByRole("button", { name: "Search" }).click();
  await until(() => page.url().endsWith("?value=z%C3%BCrich&time=2020-01-02T03%3A04%3A05.000Z"), "the link of the search");
  await page.reload();
  await page.getByText(/^1 record, oldest first/).waitFor();
  await page.getByRole("link", { name: "7", exact: true }).click();
  await page.getByRole("heading", { name: "orders-0, offset 7" }).waitFor();
  await page.goto(`${broker.url}/#/topics/orders/0/${(1000n << 46n) + 9n}`);
  await page.getByText('"order": 9,').waitFor();
  await shots(page, "record");
  assert.deepEqual(faults, []);
  await page.goto(`${broker.url}/#/topics/orders/0/20000`);
  await page.getByText("it starts at 0 and ends before 20000").waitFor();
  await close();
});
