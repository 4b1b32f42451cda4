// Fields, searches and links mean what an operator takes them to mean.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Broker } from "./broker.js";
import { launch, openFor, shots } from "./page.js";

const OPTIONS = { timeout: 300_000 };

let broker;
let browser;

before(async () => {
  [broker, browser] = await Promise.all([Broker.start(process.env.ANABRANCH), launch()]);
  await broker.run(["topic", "create", "notes", "jobs"]);
  await broker.run(["produce", "notes", "--header", "trace=t-1"], "traced\n");
  // Four in five records are of the tenant acme.
  const job = (n) => {
    const tenant = n % 5 ? "acme" : `t${n % 35}`;
    return `${tenant}-${n % 41}:${JSON.stringify({ tenant, note: "x".repeat(500) })}\n`;
  };
  await broker.run(["produce", "jobs", "--input", "kv"], Array.from({ length: 20_000 }, (_, n) => job(n)).join(""));
});

after(async () => {
  await browser?.close();
  await broker?.stop();
});

const visit = (context, hash, prepare) => openFor(context, browser, `${broker.url}/#/${hash}`, prepare);

const toStart = (group) => broker.run(["group", "reset", group, "--topic", "jobs", "--to-earliest", "--execute"]);

test("a setting that was not touched cannot be saved", OPTIONS, async (context) => {
  await broker.run(["topic", "alter", "notes", "--set", "retention.ms=86400000"]);
  const { dialog, button } = await visit(context, "topics/notes");
  await button("retention.ms").click();
  const value = dialog.getByLabel("Value", { exact: true });
  assert.equal(await button("Save").isDisabled(), true);
  await value.fill("1");
  assert.equal(await button("Save").isDisabled(), false);
  await value.fill("86400000");
  assert.equal(await button("Save").isDisabled(), true);
  await dialog.getByLabel("Setting").selectOption("cleanup.policy");
  assert.equal(await button("Save").isDisabled(), true);
  await value.fill("delete");
  assert.equal(await button("Save").isDisabled(), false, "the broker's value can become the topic's own");
});

test("a loud tenant is enabled, limited and suspended from its sentence", OPTIONS, async (context) => {
  await toStart("workers");
  const { page, dialog, button } = await visit(context, "groups/workers");
  const keepers = dialog.getByLabel("Keepers for quiet tenants");
  await button("Enable…").click();
  await button("Use value:/tenant and a keeper").click();
  await dialog.getByText(/enable workers --order-by value:\/tenant --keepers 1/).waitFor();
  await button("Cancel").click();

  await button("Enable by tenant…").click();
  await dialog.getByText(/enable workers --order-by value:\/tenant --keepers 1/).waitFor();
  await dialog.getByLabel("The application passes the checklist").check();
  await shots(page, "enable-tenant");
  await button("Enable").click();
  await dialog.waitFor({ state: "detached" });
  await button("Enable by tenant…").waitFor({ state: "hidden" });
  await button("Enable…").click();
  await dialog.getByText("jobs=value:/tenant").waitFor();
  assert.equal(await keepers.inputValue(), "1");
  assert.doesNotMatch(await dialog.locator(".command").last().textContent(), /--keepers/);
  await button("Cancel").click();

  const members = [1, 2].map(() => broker.member("jobs", "workers", 50_000));
  await page.getByRole("listitem").filter({ hasText: "Set apart:" }).getByRole("button", { name: "Limit key acme" }).click();
  await shots(page, "loud-tenant");
  await dialog.getByLabel("Records a second").fill("50");
  await button("Limit").click();
  await page.getByRole("region", { name: "Brakes" }).getByRole("row", { name: /key "acme".*at most 50 records/ }).waitFor();
  await button("Suspend key acme").click();
  await button("Suspend").click();
  await button('Continue: key "acme"').waitFor();
  await Promise.all(members.map((member) => member.leave()));
});

test("Who had what says that it takes the value of the ordering key", OPTIONS, async (context) => {
  await toStart("ordered");
  const { page } = await visit(context, "groups/ordered");
  await page.getByLabel("Record key").waitFor();
  await broker.run(["group", "config", "ordered", "elastic.order=key", "elastic.order.by=value:/tenant"]);
  await page.getByLabel("Value of value:/tenant").waitFor();
});

test("Continue and Resume say what stays suspended", OPTIONS, async (context) => {
  await toStart("stopped");
  await broker.enable("stopped");
  for (const key of ["acme-1", "acme-2"]) await broker.run(["group", "suspend", "stopped", "--key", key, "--force"]);
  await broker.run(["group", "suspend", "stopped"]);
  const { page, dialog, button } = await visit(context, "groups/stopped");
  await button('Continue: key "acme-1"').click();
  await dialog.getByText("This ends only its own suspension. The whole group is still suspended").waitFor();
  await button("Continue").click();
  await page.getByText(/^Ended the suspension of key "acme-1" of stopped. The whole group is still suspended/).waitFor();
  await button('Continue: key "acme-1"').waitFor({ state: "detached" });
  await button("Continue…").click();
  await dialog.getByText('Still suspended: key "acme-2".').waitFor();
  await button("Continue").click();
  await button("Suspend…").waitFor();
  broker.member("jobs", "stopped", 50_000);
  await button("Pause splits").click();
  await button("Resume splits").click();
  await page.getByText(/^Resumed the planner for stopped. Still suspended: key "acme-2"/).waitFor();
});

test("a header is found with spaces around its =", OPTIONS, async (context) => {
  const { page } = await visit(context, "topics/notes?header=trace+%3D+t-1");
  await page.getByRole("cell", { name: "traced" }).waitFor();
});

test("a link keeps its time in the hour that autumn repeats", OPTIONS, async (context) => {
  // That is the second 02:30 of the night in Berlin.
  const time = "2025-10-26T01:30:00.000Z";
  let searched;
  const { page } = await visit(context, `topics/notes?time=${time}`, async (tab) => {
    const session = await tab.context().newCDPSession(tab);
    await session.send("Emulation.setTimezoneOverride", { timezoneId: "Europe/Berlin" });
    searched = tab.waitForRequest(/\/search$/);
  });
  assert.equal((await searched).postDataJSON().time_ms, Date.parse(time));
  assert.equal(await page.getByLabel("First time").inputValue(), "2025-10-26T02:30");
  assert.equal(decodeURIComponent(new URL(page.url()).hash), `#/topics/notes?time=${time}`);
});

test("a slow Send leaves the address of the next page alone", OPTIONS, async (context) => {
  const { page, button } = await visit(context, "topics/notes");
  const held = Promise.withResolvers();
  await page.route(/\/produce$/, held.resolve);
  await button("Send a record…").click();
  await button("Send").click();
  const request = await held.promise;
  await button("Close").click();
  await page.getByRole("link", { name: "Broker" }).click();
  await page.getByRole("heading", { name: "Broker" }).waitFor();
  await request.continue();
  await page.getByText(/^Sent to notes-0/).waitFor();
  assert.equal(new URL(page.url()).hash, "#/broker");
});

// This is the last test, since its topics slow the others down.
test("beyond 1,000 topics a search ignores case, stays current, and says when nothing matches", OPTIONS, async (context) => {
  await broker.run(["topic", "create", ...Array.from({ length: 1000 }, (_, n) => `a${n}`), "zone-EU", "--timeout", "120s"]);
  const { page } = await visit(context, "");
  const topics = page.getByRole("region", { name: "Topics" });
  await topics.getByText(/not shown: search for them/).waitFor();
  await page.getByRole("searchbox").fill("ZONE-eu");
  await topics.getByRole("row", { name: /^zone-EU \w+ 1 0 / }).waitFor();
  await broker.run(["produce", "zone-EU"], "a\nb\n");
  await topics.getByRole("row", { name: /^zone-EU \w+ 1 2 / }).waitFor();
  await page.getByRole("searchbox").fill("nowhere");
  await topics.getByText("No topic matches “nowhere”.").waitFor();
});
