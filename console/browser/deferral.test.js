// An operator lets a lagging group read new records first, changes its keepers, and cancels that.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Broker, until } from "./broker.js";
import { launch, nameless, open, shots } from "./page.js";

let broker;
let browser;

before(async () => {
  [broker, browser] = await Promise.all([Broker.start(process.env.ANABRANCH), launch()]);
  await broker.run(["topic", "create", "alerts"]);
  await broker.run(["produce", "alerts"], `${"alert ".repeat(200)}\n`.repeat(60_000));
  for (let member = 0; member < 3; member++) broker.member("alerts", "pager", 50_000);
  await until(async () => {
    const group = await broker.api("groups/pager");
    return group.members?.length === 3 && group.partitions[0]?.committed > 0;
  }, "three members and a commit", 120_000);
});

after(async () => {
  await browser?.close();
  await broker?.stop();
});

test("the plan and the warning come before a deferral, whose page has two lags and a cancel", { timeout: 240_000 }, async () => {
  const { page, close } = await open(browser, `${broker.url}/#/groups/pager`);
  page.setDefaultTimeout(90_000);
  const state = page.getByRole("region", { name: "State of the group" });
  const dialog = page.getByRole("dialog");
  /** @param {string} name */
  const button = (name) => page.getByRole("button", { name, exact: true });
  await button("Defer…").click();
  await dialog.getByText("it is not enabled").waitFor();
  assert.equal(await dialog.getByRole("checkbox").isDisabled(), true);

  await broker.run(["group", "enable", "pager", "--accept", "missing-keys"]);
  await page.getByLabel("Keepers", { exact: true }).fill("3");
  await dialog.getByText("none of its 3 members").waitFor();
  await page.getByLabel("Keepers", { exact: true }).fill("1");
  await dialog.getByRole("row", { name: /^alerts-0 60,000/ }).waitFor();
  await dialog.getByText("a plain upsert ends with").waitFor();
  assert.equal(await button("Defer").isDisabled(), true);
  assert.equal((await broker.api("groups/pager/deferral")).phase, "none");
  assert.deepEqual(await nameless(page), []);
  await shots(page, "defer-plan");
  await dialog.getByRole("checkbox").check();
  await button("Defer").click();
  await dialog.waitFor({ state: "detached" });
  await state.getByText("pager reads new records first").waitFor();
  await page.getByText("before the boundary", { exact: true }).waitFor();
  await page.getByRole("row", { name: /keeper/ }).waitFor();
  assert.equal(await button("Split…").isHidden(), true);
  await shots(page, "deferring");

  await button("Enable…").click();
  const warning = dialog.getByText("Another ordering key cancels this group's deferral");
  await dialog.getByLabel("Members for a partition").fill("3");
  assert.equal(await warning.isHidden(), true);
  await dialog.getByLabel("Ordering key").fill("header:id");
  await warning.waitFor();
  await button("Cancel").click();

  await button("Keepers…").click();
  await page.getByLabel("Keepers", { exact: true }).fill("2");
  await dialog.getByText("would go to 2 keepers").waitFor();
  await dialog.getByRole("checkbox").check();
  await button("Change").click();
  await state.getByText("go to 2 keepers").waitFor();

  await button("Cancel deferral…").click();
  await button("Read in log order").click();
  await state.getByText("deferral was cancelled").waitFor();
  await button("Defer…").waitFor();
  await close();
});
