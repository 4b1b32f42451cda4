// The page of a share group, whose members are those of the demo.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Broker, until } from "./broker.js";
import { launch, open, shots } from "./page.js";

test("a share group has its hot key, lag, partitions and members", { timeout: 120_000 }, async (context) => {
  const [broker, browser] = await Promise.all([Broker.start(process.env.ANABRANCH), launch()]);
  context.after(() => Promise.all([browser.close(), broker.stop()]));
  broker.background(["demo", "-b", broker.bootstrap, ..."--mode share --members 2 --keys 1 --records 200 --cost-us 1000000".split(" ")]);
  let group;
  await until(async () => (group = (await broker.api("overview")).groups[0]?.group), "the group");
  const { page, faults, close } = await open(browser, `${broker.url}/#/groups/${group}`);
  await page.getByRole("region", { name: "State of the group" }).getByText(/key "customer-00000" has/).first().waitFor();
  await page.getByRole("img", { name: /^Records: [12]\d\d now/ }).waitFor();
  await page.getByRole("region", { name: "Unfinished records" }).getByRole("row", { name: /-0 \d+ \d+ 1 0 0 0$/ }).waitFor();
  await page.getByRole("region", { name: "Who holds them" }).getByRole("row", { name: /^member-\d 1 / }).waitFor();
  await shots(page, "share-group");
  await close();
  assert.deepEqual(faults, []);
});
