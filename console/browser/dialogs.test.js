// A dialog does exactly what it showed, also when responses are slow or lost, and tabs do not block each other.

import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Broker, freePort, until } from "./broker.js";
import { launch, open, openTab } from "./page.js";

const TOKEN = "0123456789abcdef";
const OPTIONS = { timeout: 120_000 };

let broker;
let browser;

before(async () => {
  const directory = await mkdtemp(join(tmpdir(), "anabranch-token-"));
  await writeFile(join(directory, "token"), TOKEN);
  [broker, browser] = await Promise.all([Broker.start(process.env.ANABRANCH, [`admin.token.file=${join(directory, "token")}`]), launch()]);
  await rm(directory, { recursive: true });
  await broker.run(["topic", "create", "orders", "-p", "3"]);
  await broker.run(["topic", "create", "notes", "long"]);
  await broker.run(["produce", "orders", "--input", "kv"], Array.from({ length: 90 }, (_, n) => `k${n}:${n}\n`).join(""));
  await broker.run(["produce", "long"], Array.from({ length: 5200 }, (_, n) => `record ${n}\n`).join(""));
  broker.member("orders", "billing", 50_000);
});

after(async () => {
  await browser?.close();
  await broker?.stop();
});

/** Opens a page that is closed with the test. */
async function visit(context, hash) {
  const { page, close } = await open(browser, `${broker.url}/#/${hash}`);
  context.after(close);
  return { page, dialog: page.getByRole("dialog"), button: (name) => page.getByRole("button", { name, exact: true }) };
}

/** Holds the next request to a route. `caught` resolves to it, so that the test decides when and how it goes on. */
async function hold(page, route) {
  let resolve;
  const caught = new Promise((found) => { resolve = found; });
  await page.route(route, (held) => resolve(held), { times: 1 });
  return { caught };
}

const toEnd = (group) => broker.run(["group", "reset", group, "--topic", "orders", "--to-latest", "--execute"]);
const committed = async (group) => (await broker.api(`groups/${group}/offsets`)).places.map((place) => place.committed);

test("Limit leaves a rate that was set after it opened", OPTIONS, async (context) => {
  await toEnd("limited");
  const { page, dialog, button } = await visit(context, "groups/limited");
  await button("Limit…").click();
  await broker.run(["group", "limit", "limited", "--records-per-second", "700"]);
  await page.getByLabel("Members for a partition").fill("2");
  const command = await dialog.locator(".command").textContent();
  await button("Limit").click();
  await dialog.waitFor({ state: "detached" });
  const { records_per_second, slices_max } = await broker.api("groups/limited/brakes");
  assert.deepEqual([records_per_second, slices_max], [700, 2]);
  assert.match(command, /^anabranch group limit limited --slices-max 2 --admin/);

  await page.getByText(/700 records a second/).first().waitFor();
  await button("Limit…").click();
  await page.getByLabel("Records a second").fill("");
  await button("Limit").click();
  await dialog.waitFor({ state: "detached" });
  assert.equal((await broker.api("groups/limited/brakes")).records_per_second, null);
});

test("a dry run of Reset is void once a field has changed", OPTIONS, async (context) => {
  await toEnd("rewound");
  const ends = await committed("rewound");
  const { page, dialog, button } = await visit(context, "groups/rewound");
  await button("Reset offsets…").click();
  await dialog.getByLabel("Partitions").fill("1");
  const { caught } = await hold(page, "**/reset");
  await button("Dry run").click();
  const slow = await caught;
  await dialog.getByLabel("Partitions").fill("");
  await Promise.all([page.waitForEvent("requestfinished", (request) => request === slow.request()), slow.continue()]);
  // The page has handled that response when it has handled a later one.
  await page.evaluate(() => fetch("/api/v1/counters").then((response) => response.json()));
  assert.equal(await dialog.getByRole("table").count(), 0);
  assert.equal(await dialog.getByRole("button", { name: /^Reset/ }).isDisabled(), true);

  await dialog.getByLabel("Partitions").fill("0-1");
  await button("Dry run").click();
  await button("Reset 2 partitions").click();
  await dialog.waitFor({ state: "detached" });
  assert.deepEqual(await committed("rewound"), [0, 0, ends[2]]);
});

test("Reset commits the offsets that it showed, although the log has grown", OPTIONS, async (context) => {
  await broker.run(["topic", "create", "growing"]);
  await broker.run(["produce", "growing"], "a\nb\n");
  await toEnd("skipping");
  const { page, dialog, button } = await visit(context, "groups/skipping");
  await page.getByRole("table", { name: "Offsets of the group" }).waitFor();
  await button("Reset offsets…").click();
  await dialog.getByLabel("Topic").selectOption({ label: "growing (no committed offset)" });
  await dialog.getByLabel("Reset to").selectOption("latest");
  await button("Dry run").click();
  await button("Reset 1 partition").waitFor();
  await broker.run(["produce", "growing"], "c\n");
  await button("Reset 1 partition").click();
  await dialog.waitFor({ state: "detached" });
  assert.equal((await committed("skipping"))[0], 2);
});

test("a deferral that is starting cannot be cancelled by its dialog, which says so and reports the end", OPTIONS, async (context) => {
  const { page, dialog, button } = await visit(context, "groups/billing");
  const deferral = { phase: "starting", partitions: [], summary: "A plan.", roles: "", warning: "A warning." };
  await page.route(/\/defer(ral)?$/, (route) => route.fulfill({ json: deferral }));
  await button("Defer…").click();
  await dialog.getByRole("checkbox").check();
  await button("Defer").click();
  await dialog.getByText(/^Waiting until the keepers/).waitFor();
  assert.equal(await button("Cancel").count(), 0);
  assert.equal(await page.getByLabel("Keepers", { exact: true }).isDisabled(), true);
  await button("Close").click();
  Object.assign(deferral, { phase: "none", failure: "a member left" });
  await page.getByText(/Nothing was deferred: a member left/).waitFor();
});

test("a Send whose response is lost may have been sent", OPTIONS, async (context) => {
  const { page, dialog, button } = await visit(context, "topics/notes");
  await page.route("**/produce", (route) => route.fetch().then(() => route.abort()));
  await button("Send a record…").click();
  await button("Send").click();
  assert.match(await dialog.getByRole("alert").textContent(), /It may have been sent/);
  assert.equal((await broker.api("topics/notes")).partitions[0].log_end, 1);
  assert.equal(await page.locator(":focus").textContent(), "Send");
});

test("a Send that the browser repeats by itself stores one record", OPTIONS, async (context) => {
  await broker.run(["topic", "create", "once"]);
  let sends = 0;
  // This proxy closes the connection of the first Send in place of its response.
  const proxy = createServer((client) => {
    const server = connect(Number(new URL(broker.url).port), "127.0.0.1");
    let dropsResponse = false;
    client.on("data", (bytes) => {
      if (bytes.includes("/once/produce ")) dropsResponse = ++sends === 1;
      server.write(bytes);
    });
    server.on("data", (bytes) => (dropsResponse ? client.end() : client.write(bytes)));
    for (const [one, other] of [[client, server], [server, client]]) one.on("error", () => {}).on("close", () => other.destroy());
  });
  const port = await freePort();
  await new Promise((resolve) => proxy.listen(port, "127.0.0.1", resolve));
  const { page, close } = await open(browser, `http://127.0.0.1:${port}/#/topics/once`);
  context.after(() => close().then(() => proxy.close()));
  await page.getByRole("button", { name: "Send a record…" }).click();
  await page.getByRole("button", { name: "Send", exact: true }).click();
  await page.getByText(/may have been sent|offset \d/).first().waitFor();
  assert.equal(sends, 2, "the browser has repeated the request");
  assert.equal((await broker.api("topics/once")).partitions[0].log_end, 1);
  assert.match(await page.getByRole("dialog").getByRole("alert").textContent(), /It may have been sent/);
});

test("a dialog closes with its page, and does not open over the next one", OPTIONS, async (context) => {
  await toEnd("left");
  const { page, dialog, button } = await visit(context, "topics/orders");
  await page.getByRole("link", { name: "left" }).click();
  await button("Suspend…").click();
  await page.goBack();
  await page.getByRole("heading", { name: "orders", level: 1, includeHidden: true }).waitFor();
  assert.equal(await dialog.count(), 0);

  await page.goForward();
  const held = [];
  await button("Reset offsets…").waitFor();
  await page.route("**/offsets", (route) => void held.push(route));
  await until(() => held.length === 1, "the panel's request");
  await button("Reset offsets…").click();
  await until(() => held.length === 2, "the dialog's request");
  await page.goBack();
  await page.getByRole("heading", { name: "orders", level: 1 }).waitFor();
  await Promise.all([page.waitForEvent("requestfinished", (request) => request === held[1].request()), held[1].continue()]);
  await page.evaluate(() => fetch("/api/v1/counters").then((response) => response.json()));
  assert.equal(await dialog.count(), 0);
});

test("a request that fails after its dialog was closed is reported", OPTIONS, async (context) => {
  const { page, dialog, button } = await visit(context, "");
  await button("Create topic…").click();
  await page.getByLabel("Name", { exact: true }).fill("orders");
  const { caught } = await hold(page, "**/create");
  await button("Create").click();
  const slow = await caught;
  await page.keyboard.press("Escape");
  await dialog.waitFor({ state: "detached" });
  await slow.continue();
  await page.getByText(/^Create a topic: .*exists/).waitFor();
});

test("a wrong token is named, and one that no header can hold does not lock the page", OPTIONS, async (context) => {
  const { page, button } = await visit(context, "topics/notes");
  await page.setExtraHTTPHeaders({ "x-forwarded-for": "192.0.2.7" });
  await button("Send a record…").click();
  await button("Send").click();
  for (const [token, outcome] of [[`“${TOKEN}”`, /^That is not a token/], ["wrong", /has rejected that token/], [TOKEN, /^Sent to notes-0/]]) {
    await page.getByLabel("Token", { exact: true }).fill(token);
    await button("Use token").click();
    await page.getByText(outcome).waitFor();
  }
});

test("numbers work as the page prints them, other input names its fault, and the focus stays", OPTIONS, async (context) => {
  const { page, button } = await visit(context, "topics/long");
  await button("Load more").focus();
  await page.keyboard.press("Enter");
  await page.getByText(/^100 records/).waitFor();
  assert.equal(await page.locator(":focus").textContent(), "Load more");
  await page.getByRole("link", { name: "Skip to content" }).press("Enter");
  assert.equal(await page.locator(":focus").getAttribute("id"), "main");
  assert.match(page.url(), /#\/topics\/long$/);
  for (const [hash, words] of [
    ["topics/long?offset=5,131", /^50 records, oldest first. Searched 50 of 69 /],
    ["topics/long/0/5,131", "record 5131"],
    ["topics/long?partition=0-1", /^Partition: "0-1" is not a whole number/],
    ["topics/long/0/5.131", /^"5.131" is not an offset/],
    ["groups/..", /drops the name "\.\."/],
  ]) {
    await page.goto(`${broker.url}/#/${hash}`);
    await page.getByText(words).waitFor();
  }
});

test("seven tabs on different pages all load, follow the broker and send", OPTIONS, async (context) => {
  const { page } = await visit(context, "groups/billing");
  const tabs = [page];
  for (const hash of ["groups/nobody", "groups/later", "decisions", "broker", "", "topics/notes"]) {
    await tabs.at(-1).getByText("live", { exact: true }).waitFor();
    tabs.push(await openTab(page, `${broker.url}/#/${hash}`));
  }
  await tabs[6].getByRole("button", { name: "Send a record…" }).click();
  await tabs[6].getByRole("button", { name: "Send", exact: true }).click();
  await tabs[6].getByText(/^Sent to notes-0/).waitFor();
  await toEnd("later");
  await tabs[2].getByText(/^Group later has no members/).waitFor();
  await tabs[5].getByRole("link", { name: "later" }).waitFor();
});

test("a stream that has fallen silent is not called live", OPTIONS, async (context) => {
  const { page, close } = await open(browser, `${broker.url}/`, "light", "wide", (fresh) => fresh.clock.install());
  context.after(close);
  await page.getByText("live", { exact: true }).waitFor();
  await page.route("**/events", () => {});
  await page.clock.fastForward(60_000);
  await page.getByText("no connection").waitFor();
});
