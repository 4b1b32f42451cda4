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
