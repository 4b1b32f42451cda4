// The console tells what the commands tell: the signs before a group is enabled, and its drain time.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Broker, until } from "./broker.js";
import { launch, open, shots } from "./page.js";

let broker;
let browser;

/** @param {number} count */
const rows = (count) => Array.from({ length: count }, (_, n) => `${JSON.stringify({ account: { id: n % 40 }, note: "x".repeat(1000) })}\n`).join("");

before(async () => {
  [broker, browser] = await Promise.all([Broker.start(process.env.ANABRANCH, ["elastic.mode=off"]), launch()]);
  await broker.run(["topic", "create", "orders"]);
  await broker.run(["produce", "orders"], rows(4000));
  // Its lag is measured while the first test runs.
  broker.member("orders", "billing", 40_000);
  await broker.run(["group", "reset", "audit", "--topic", "orders", "--to-earliest", "--execute"]);
});

after(async () => {
  await browser?.close();
  await broker?.stop();
});

test("Enable shows the command's signs, and stores an ordering key and a limit", { timeout: 120_000 }, async () => {
  const { page, faults, close } = await open(browser, `${broker.url}/#/groups/audit`);
  await page.getByRole("button", { name: "Enable…" }).click();
  const dialog = page.getByRole("dialog");
  const enable = dialog.getByRole("button", { name: "Enable" });
  const { signs } = JSON.parse(await broker.run(["group", "enable", "audit", "--dry-run", "--format", "json"]));
  assert.match(signs[0], /without a key/);
  for (const sign of signs) await dialog.getByText(sign).waitFor();
  await shots(page, "enable");

  await dialog.getByLabel("The application passes the checklist").check();
  assert.equal(await enable.isDisabled(), false, "records without a key refuse nothing");
  await dialog.getByLabel("Ordering key").fill("value:/typo");
  await dialog.getByText(/none of [\d,]+ sampled records of orders has value:\/typo/).waitFor();
  assert.equal(await enable.isDisabled(), true);

  await dialog.getByLabel("Ordering key").fill("");
  await dialog.getByRole("button", { name: "Use value:/account/id" }).click();
  await dialog.getByLabel("Members for a partition").fill("2");
  await dialog.getByText("anabranch group enable audit --order-by orders=value:/account/id --slices-max 2").waitFor();
  assert.equal(await dialog.getByText(/without a key/).count(), 0);
  await enable.click();
  await page.getByText(/^Enabled splitting/).waitFor();
  assert.match(await broker.run(["group", "config", "audit"]), /elastic\.order\.by\s+orders=value:\/account\/id/);
  assert.equal((await broker.api("groups/audit/brakes")).slices_max, 2);
  await close();
  assert.deepEqual(faults, []);
});

/** Opens the dialog Enable of a new group, whose settings `prepare` may change first. */
async function enabling(group, prepare) {
  await broker.run(["group", "reset", group, "--topic", "orders", "--to-earliest", "--execute"]);
  await prepare?.();
  const opened = await open(browser, `${broker.url}/#/groups/${group}`);
  await opened.page.getByRole("button", { name: "Enable…" }).click();
  const dialog = opened.page.getByRole("dialog");
  await dialog.getByLabel("The application passes the checklist").check();
  return { ...opened, dialog, enable: dialog.getByRole("button", { name: "Enable" }) };
}

test("Enable needs each sign accepted, also one that arises while the dialog is open", { timeout: 120_000 }, async () => {
  const { page, dialog, enable, close } = await enabling("ledger", () => broker.run(["topic", "create", "ledger-store-changelog"]));
  await dialog.getByLabel("Accept compacted").check();
  await dialog.getByText("anabranch group enable ledger --accept compacted").waitFor();
  await broker.run(["topic", "alter", "orders", "--set", "elastic.mode=off"]);
  await enable.click();
  await dialog.getByText("Nothing was changed").waitFor();
  await broker.run(["topic", "alter", "orders", "--unset", "elastic.mode"]);
  assert.equal((await broker.api("groups/ledger/health")).enabled, false);
  assert.equal(await enable.isDisabled(), true);
  await dialog.getByLabel("Accept compacted").check();
  await dialog.getByLabel("Accept topic-off").check();
  await enable.click();
  await page.getByText(/^Enabled splitting/).waitFor();
  assert.match(await broker.run(["group", "config", "ledger"]), /elastic\.accept\s+compacted,topic-off/);
  await close();
});

test("Enable keeps the order none if only the members are changed", { timeout: 120_000 }, async () => {
  const { page, dialog, enable, faults, close } = await enabling("mailer", () => broker.run(["group", "enable", "mailer", "--order", "none"]));
  await dialog.getByText("needs no order at all").waitFor();
  await dialog.getByLabel("Members for a partition").fill("2");
  await dialog.getByText("anabranch group enable mailer --order none --slices-max 2").waitFor();
  const [request] = await Promise.all([page.waitForRequest(/\/enable$/), enable.click()]);
  assert.deepEqual(request.postDataJSON(), { slices_max: 2 });
  await page.getByText("without any order").waitFor();
  assert.match(await broker.run(["group", "config", "mailer"]), /elastic\.order\s+none/);
  await close();
  assert.deepEqual(faults, []);
});

test("a lag that grows has no drain time in the console or in the commands", { timeout: 180_000 }, async () => {
  const { page, faults, close } = await open(browser, `${broker.url}/#/groups/billing`);
  const isEndless = async () => {
    await broker.run(["produce", "orders"], rows(100));
    await page.waitForTimeout(500);
    return (await broker.api("groups/billing/health")).drain?.empty_in_ms === null;
  };
  await until(isEndless, "a lag that grows", 150_000);
  await page.getByText("not catching up", { exact: true }).waitFor();
  assert.equal(await page.getByText(/empty in/).count(), 0);
  await page.goto(`${broker.url}/#/`);
  await page.getByRole("row", { name: /^billing .* not catching up/ }).waitFor();
  assert.match(await broker.run(["top", "--once"]), /billing .* never$/m);
  assert.match(await broker.run(["group", "explain", "billing"]), /^Group billing .*(is falling behind|is not catching up)/m);
  await close();
  assert.deepEqual(faults, []);
});
