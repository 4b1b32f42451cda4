// An operator limits, suspends and continues a group whose member runs.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Broker } from "./broker.js";
import { launch, open } from "./page.js";

let broker;
let browser;

before(async () => {
  [broker, browser] = await Promise.all([Broker.start(process.env.ANABRANCH), launch()]);
  await broker.run(["topic", "create", "orders"]);
  await broker.run(["produce", "orders"], `${"order ".repeat(200)}\n`.repeat(10_000));
  broker.member("orders", "billing", 50_000);
});

after(async () => {
  await browser?.close();
  await broker?.stop();
});

test("the brakes show in the group's state, and a suspended group can be reset", { timeout: 120_000 }, async () => {
  const { page, close } = await open(browser, `${broker.url}/#/`);
  await page.getByRole("link", { name: "billing" }).first().click();
  const state = page.getByRole("region", { name: "State of the group" });
  /** @param {string} name */
  const button = (name) => page.getByRole("button", { name, exact: true });
  await button("Limit…").click();
  const rate = page.getByLabel("Records a second");
  await rate.pressSequentially("2,5");
  await button("Limit").click();
  assert.match(await rate.evaluate((/** @type {HTMLInputElement} */ input) => input.validationMessage), /whole number/);
  assert.equal((await broker.api("groups/billing/brakes")).records_per_second, null);
  await rate.fill("5");
  await button("Limit").click();
  await state.getByText("limited to 5 records a second").waitFor();
  assert.equal(await button("Reset offsets…").isDisabled(), true);
  await button("Suspend…").click();
  await button("Suspend").click();
  await state.getByText("billing is suspended").waitFor();
  assert.equal(await button("Reset offsets…").isDisabled(), false);
  await page.goBack();
  await page.getByRole("row", { name: /^billing Suspended/ }).waitFor();
  await page.goForward();
  await state.getByText("billing is suspended").waitFor();
  await button("Continue…").click();
  await button("Continue").click();
  await button("Suspend…").waitFor();
  await close();
});

test("a key and a partition are braked, listed and lifted, and a dialog sends only what it shows", { timeout: 180_000 }, async () => {
  await broker.run(["topic", "create", "jobs", "-p", "2"]);
  for (const partition of ["0", "1"]) await broker.run(["produce", "jobs", "-p", partition, "--input", "kv"], "t001:a\nt166:c\n");
  await broker.run(["group", "reset", "tenants", "--topic", "jobs", "--to-earliest", "--execute"]);
  await broker.enable("tenants");
  const { page, close } = await open(browser, `${broker.url}/#/groups/tenants`);
  /** @type {object[]} */
  const sent = [];
  page.on("request", (request) => request.method() === "POST" && sent.push(request.postDataJSON()));
  const dialog = page.getByRole("dialog");
  const panel = page.getByRole("region", { name: "Brakes" });
  /** @param {string} name */
  const button = (name) => page.getByRole("button", { name, exact: true });
  /** @param {string} name */
  async function submit(name) {
    await button(name).click();
    await dialog.waitFor({ state: "detached" });
    return sent.at(-1);
  }

  await button("Suspend…").click();
  await page.getByLabel("Applies to").selectOption("topic");
  await page.getByLabel("Name of the topic").fill("jobs");
  await page.getByLabel("Applies to").selectOption("key");
  await page.getByLabel("Value of the ordering key").fill("t002");
  await button("Suspend").click();
  await dialog.getByText('key "t002" is in none of').waitFor();
  await page.getByLabel("Also if no sampled record").check();
  await page.getByLabel("Minutes until it ends").fill("30");
  assert.match(await dialog.locator(".command").textContent(), /^anabranch group suspend tenants --key t002 --force --for 30m --admin/);
  assert.deepEqual(await submit("Suspend"), { key: "t002", force: true, for_ms: 1_800_000 });
  await panel.getByRole("row", { name: /key "t002".*suspended until/ }).waitFor();

  await button('Reset: key "t002"').click();
  await page.getByLabel("Reset to").selectOption("latest");
  await button("Dry run").click();
  await dialog.getByRole("row", { name: "jobs-1 0 2 0 0" }).waitFor();
  assert.deepEqual(await submit("Reset key"), { key: "t002", to: "latest", execute: true });

  await button("Limit…").click();
  await page.getByLabel("Members for a partition").fill("2");
  await page.getByLabel("Applies to").selectOption("topic");
  await page.getByLabel("Name of the topic").fill("jobs");
  await page.getByLabel("Number of the partition").fill("1");
  await page.getByLabel("Records a second").fill("7");
  assert.deepEqual(await submit("Limit"), { topic: "jobs", partition: 1, records_per_second: 7 });
  await panel.getByRole("row", { name: /partition jobs-1.*at most 7 records a second/ }).waitFor();

  await button("Remove limit: partition jobs-1").click();
  assert.deepEqual(await submit("Remove limit"), { topic: "jobs", partition: 1, records_per_second: null });
  await button('Continue: key "t002"').click();
  assert.deepEqual(await submit("Continue"), { key: "t002" });
  await panel.waitFor({ state: "hidden" });
  assert.deepEqual((await broker.api("groups/tenants/brakes")).parts, []);
  await close();
});
