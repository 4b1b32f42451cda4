// The console in a real browser, before a broker with real members: what it shows, what it does, and what it must not do.

import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Broker, until } from "./broker.js";
import { launch, longestTaskMs, nameless, open, shots } from "./page.js";

const PROGRAM = process.env.ANABRANCH;
const RECORDS = 20_000;
const TOKEN = "0123456789abcdef";

let broker;
let browser;

before(async () => {
  assert.ok(PROGRAM, "ANABRANCH names the program to test");
  const directory = await mkdtemp(join(tmpdir(), "anabranch-token-"));
  await writeFile(join(directory, "token"), TOKEN);
  [broker, browser] = await Promise.all([Broker.start(PROGRAM, [`admin.token.file=${join(directory, "token")}`]), launch()]);
  await rm(directory, { recursive: true });
});

after(async () => {
  await browser?.close();
  await broker?.stop();
});

function records(count) {
  const lines = Array.from({ length: count }, (_, n) => `k${n % 997}:${n} ${"x".repeat(80)}`);
  return `${lines.join("\n")}\n`;
}

/** The group's picture, read out. */
async function picture(page) {
  const all = await page.getByRole("img", { name: / unread\. / }).all();
  return Promise.all(all.map((one) => one.getAttribute("aria-label")));
}

async function says(page, words, patienceMs = 30_000) {
  await until(async () => (await picture(page)).some((one) => words.test(one)), `a picture that says ${words}`, patienceMs);
}

test("a backlog divides itself on the screen while members join", { timeout: 120_000 }, async () => {
  const demo = broker.background(["demo", "-b", broker.bootstrap, "--members", "4", "--zipf", "0.9", "--records", "60000", "--cost-us", "1500"]);
  const ended = new Promise((resolve) => demo.on("exit", resolve));
  const { page, faults, close } = await open(browser, `${broker.url}/`);
  await page.getByRole("table", { name: /^Groups/ }).getByRole("link", { name: /anabranch-demo/ }).click();
  await says(page, /([A-D] member-\d has [\d,]+ slots with [\d,]+ unread.*){2}/);
  await says(page, /(member-\d has .*){4}/, 60_000);
  await page.getByText("split among 4").waitFor();
  assert.equal(await page.getByRole("table", { name: "Members of the group" }).getByRole("row").count(), 5);
  await page.getByText(/^split .*-0 because . member-\d was idle/).first().waitFor();
  assert.match(await page.getByRole("img", { name: /^Timeline/ }).getAttribute("aria-label"), /[1-9]\d* decisions?/);
  await page.getByText(/^Lag can be higher than unread/).waitFor();
  await page.getByRole("table", { name: "Offsets of the group" }).getByRole("cell", { name: "60,000", exact: true }).waitFor();
  await shots(page, "group");
  // Back to when nobody shared anything: worked out from the decisions, or seen.
  await page.getByRole("slider", { name: "Time" }).focus();
  await page.keyboard.press("Home");
  await page.getByRole("img", { name: /^Owners of the slots .*: . member-1 100%$/ }).waitFor();
  await page.getByRole("button", { name: "Now" }).click();
  assert.deepEqual(await nameless(page), []);
  assert.equal(await ended, 0, "the demo checks order and loss, watched or not");
  // The demo leaves nothing; whoever watched it still has the picture, and nothing to press that would lead nowhere.
  await page.getByText("The group no longer exists").waitFor();
  await page.getByText(/^split .*-0 because . member-\d was idle/).first().waitFor();
  await shots(page, "gone");
  assert.equal(await page.getByRole("region", { name: "Who reads what" }).isVisible(), true);
  assert.equal(await page.getByRole("button", { name: "Split…" }).isVisible(), false);
  await close();
  assert.deepEqual(faults, []);
});

test("an operator pauses, splits after a rehearsal, and sees it", { timeout: 120_000 }, async () => {
  const quiet = ["-c", "elastic.split.min.remaining=1000000"];
  await broker.run(["topic", "create", "orders", "-p", "1", ...quiet]);
  await broker.run(["produce", "orders", "--input", "kv"], records(RECORDS));
  const members = [broker.member("orders", "billing", 40_000)];
  const { page, faults, close } = await open(browser, `${broker.url}/#/groups/billing`);
  await says(page, /orders partition 0: .* has 4,096 slots/);
  members.push(broker.member("orders", "billing", 40_000));
  await page.getByText("idle", { exact: false }).first().waitFor();

  await page.getByRole("button", { name: "Enable…" }).click();
  await page.getByRole("dialog").getByText("anabranch group enable billing --dry-run").waitFor();
  const preview = JSON.parse(await broker.run(["group", "enable", "billing", "--dry-run", "--format", "json"]));
  await page.getByRole("dialog").getByText("every member's library is supported").waitFor();
  const items = [...preview.vouched_for];
  for (const { item, text } of preview.checked_items) items[item - 1] += ` [checked: ${text}]`;
  assert.deepEqual(await page.getByRole("dialog").getByRole("listitem").allTextContents(), items);
  assert.ok(await page.getByRole("dialog").getByRole("button", { name: "Enable" }).isDisabled());
  await page.getByRole("button", { name: "Cancel" }).click();

  await broker.enable("billing");
  await page.getByRole("button", { name: "Pause" }).click();
  await page.getByText("planner paused").waitFor();
  assert.equal((await broker.api("groups/billing")).elastic.paused, true);
  await page.getByRole("button", { name: "Resume" }).click();
  await page.getByText("elastic: slices").waitFor();

  // Who has just joined is not known well enough at once.
  await until(async () => {
    await page.getByRole("button", { name: "Split…" }).click();
    await page.getByRole("dialog").getByText(/Asking/).waitFor({ state: "detached" });
    if (await page.getByRole("button", { name: "Split", exact: true }).isEnabled()) return true;
    await page.getByRole("button", { name: "Cancel" }).click();
    return false;
  }, "a split that is possible");
  await page.getByRole("dialog").getByText(/^split orders-0 at an operator's request/).waitFor();
  await page.getByRole("dialog").getByText("anabranch group split billing orders:0").waitFor();
  assert.equal((await broker.api("groups/billing")).partitions[0].form, "plain", "a rehearsal changes nothing");
  await shots(page, "split");
  await page.getByRole("button", { name: "Split", exact: true }).click();
  await page.getByText("split among 2").waitFor();
  await says(page, /(has [\d,]+ slots.*){2}/);
  await Promise.all(members.map((member) => member.leave()));
  await close();
  assert.deepEqual(faults, []);
});

test("offsets are reset after it was shown what that does", { timeout: 60_000 }, async () => {
  await until(async () => (await broker.api("groups/billing/offsets")).members === 0, "the members to be gone");
  const { page, faults, close } = await open(browser, `${broker.url}/#/groups/billing`);
  await page.getByRole("button", { name: "Reset offsets…" }).click();
  const act = page.getByRole("button", { name: /^Reset( 1 partition)?$/ });
  assert.equal(await act.isDisabled(), true);
  await page.getByRole("button", { name: "Dry run" }).click();
  await page.getByRole("table", { name: "Dry run of the reset" }).waitFor();
  assert.notEqual((await broker.api("groups/billing/offsets")).places[0].committed, 0);
  await page.getByText("anabranch group reset billing --topic orders --to-earliest").waitFor();
  await act.click();
  await page.getByText("Reset the offsets of billing in 1 partition of orders.").waitFor();
  assert.equal((await broker.api("groups/billing/offsets")).places[0].committed, 0);
  await page.getByRole("row", { name: "orders 0 0 20,000 20,000 20,000" }).waitFor();
  await shots(page, "empty-group");
  await close();
  assert.deepEqual(faults, []);
});

test("a topic in queue mode says which queues are written and read, what comes next, and who has not read what", { timeout: 120_000 }, async () => {
  const long = "the-group-of-" + "a-service-with-a-very-long-name-".repeat(8).slice(0, 236);
  assert.equal(long.length, 249, "the longest that Kafka takes for a topic");
  const quick = ["-c", "elastic.queues.write.delay.ms=4000", "-c", "elastic.queues.shrink.grace.ms=300"];
  await broker.run(["topic", "create", "tasks", "-p", "16", "-c", "elastic.mode=queues", ...quick]);
  const { page, faults, close } = await open(browser, `${broker.url}/#/topics/tasks`);
  const queues = page.getByRole("region", { name: "Queues", exact: true });
  await queues.getByText("No group with members reads this topic").waitFor();
  await queues.getByRole("img", { name: /^queue 0 is written and read; clients see 16$/ }).waitFor();
  await queues.getByText("1 written · 1 read · 16 seen by clients").waitFor();

  const members = [1, 2, 3].map(() => broker.member("tasks", long, 4_000));
  await queues.getByText(/Consumers are assigned queues 1 to 2; producers write to them in \d/).waitFor();
  await queues.getByText("3 written · 3 read · 16 seen by clients").waitFor();
  await queues.getByText("3 consumers").waitFor();
  members.push(broker.member("tasks", "slow", 1));
  await broker.run(["produce", "tasks", "--input", "kv"], records(RECORDS));
  await queues.getByRole("img", { name: /^the-group-of-.* has [\d,]+ unread: [\d,]+ in queue 0, [\d,]+ in queue 1, [\d,]+ in queue 2$/ }).waitFor();
  await Promise.all(members.splice(0, 2).map((member) => member.leave()));
  await queues.getByText(/Producers no longer write to queues 1 to 2; they are removed in \d+ min if every group has read them/).waitFor();
  await queues.getByText(/[1-9][\d,]* of them in draining queues/).first().waitFor();
  await queues.getByText(/Group .* has [\d,]+ unread records in queue 1\./).waitFor();
  await queues.getByRole("img", { name: /queues 1 to 2: no longer written/ }).waitFor();
  assert.match(await page.getByRole("term").filter({ hasText: "Partitions" }).locator("..").textContent(), /16.*1 written, 3 read/);

  // Names of that length leave room for what is said of them; whole they are in the text.
  const decided = page.getByRole("region", { name: "Queue decisions" });
  const sentence = decided.locator(".words", { hasText: `because the largest group, ${long}, has 3 consumers` });
  await sentence.first().waitFor();
  const { height } = await sentence.first().boundingBox();
  assert.ok(height < 70, `a decision takes ${height} pixels`);
  await queues.getByRole("link", { name: long, exact: true }).waitFor();
  assert.deepEqual(await nameless(page), []);
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), page.viewportSize().width);
  await shots(page, "queues");
  await page.goto(`${broker.url}/#/decisions`);
  await page.locator(".decisions li", { hasText: `largest group, ${long}` }).first().waitFor();
  const widths = await page.evaluate(() => [document.documentElement.scrollWidth, window.innerWidth]);
  assert.ok(widths[0] <= widths[1], `the page is ${widths[0]} wide in a window of ${widths[1]}`);
  await shots(page, "decisions");
  await Promise.all(members.map((member) => member.leave()));
  await broker.run(["topic", "delete", "tasks"]);
  await broker.run(["group", "delete", long, "slow"]);
  await close();
  assert.deepEqual(faults, []);
});

test("what is not there is said, with nothing beside it to press", { timeout: 60_000 }, async () => {
  const { page, faults, close } = await open(browser, `${broker.url}/#/groups/nobody`);
  await page.getByText('There is no group "nobody"').waitFor();
  assert.equal(await page.locator("main button:visible").count(), 0);
  assert.equal(await page.getByText("Who reads what").isVisible(), false);
  await page.goto(`${broker.url}/#/topics/nothing`);
  await page.getByText('there is no topic "nothing"').waitFor();
  await until(async () => (await page.locator("main button:visible").count()) === 0, "an empty page");
  await close();
  assert.deepEqual(faults.filter((one) => !one.includes("404")), []);
});

/** Long names give way: what the numbers are is seen without scrolling. */
test("no column of the overview is cut off", { timeout: 60_000 }, async () => {
  const long = "a-topic-whose-name-is-as-long-as-those-of-programs-are";
  await broker.run(["topic", "create", long]);
  const { page, faults, close } = await open(browser, `${broker.url}/`);
  await page.getByRole("link", { name: long }).waitFor();
  for (const column of ["In", "Topics"]) {
    const head = page.locator("main th", { hasText: new RegExp(`^${column}$`) });
    const [right, edge] = await head.evaluate((th) => {
      return [th.getBoundingClientRect().right, th.closest(".panel").getBoundingClientRect().right];
    });
    assert.ok(right <= edge + 1, `${column}: ${right} of ${edge}`);
  }
  await broker.run(["topic", "delete", long]);
  await close();
  assert.deepEqual(faults, []);
});

test("records are searched in all partitions, opened, sent and followed", { timeout: 60_000 }, async () => {
  await broker.run(["topic", "create", "events", "-p", "3"]);
  await broker.run(["produce", "events", "--input", "kv"], records(3000));
  const { page, faults, close } = await open(browser, `${broker.url}/#/topics/events`);
  const box = page.getByRole("region", { name: "Messages" });
  const rows = box.locator("tbody");
  const search = async (fields, expected) => {
    for (const label of ["Key contains", "Value contains", "Header"]) await box.getByLabel(label).fill(fields[label] ?? "");
    await box.getByRole("button", { name: "Search" }).click();
    await box.getByText(expected).waitFor();
  };
  await box.getByText(/^50 records, newest first\. Searched 50 of 3,000 offsets in 3 partitions/).waitFor();
  await box.getByRole("button", { name: "Load more" }).click();
  await box.getByText(/^100 records/).waitFor();
  await search({ "Key contains": "K42" }, /^33 records, newest first\. Searched all 3,000/);
  await box.getByLabel("whole key").check();
  await search({ "Key contains": "k42" }, /^3 records/);

  await box.getByRole("button", { name: "Send a record…" }).click();
  const dialog = page.getByRole("dialog");
  await dialog.getByLabel("Key").fill("<b>k</b>");
  await dialog.getByLabel("Value", { exact: true }).fill('{"id":12345678901234567890,"items":[{"sku":"Bolt"}]}');
  await dialog.getByLabel("Headers").fill("trace");
  await dialog.getByRole("button", { name: "Send" }).click();
  await dialog.getByText("line 1 is not NAME=VALUE").waitFor();
  await dialog.getByLabel("Headers").fill("trace=abc=1");
  await shots(page, "send");
  await dialog.getByRole("button", { name: "Send" }).click();
  await page.getByText(/^Sent to events-\d at offset/).waitFor();
  await search({ Header: "trace=xyz" }, /^0 records/);
  await search({ "Value contains": "bolt", Header: "trace=c=1" }, /^1 record,/);
  await search({}, /^50 records/);
  await rows.first().getByRole("button", { name: /^Details/ }).click();
  assert.deepEqual(await rows.first().locator("pre").allTextContents(), [
    "<b>k</b>",
    '{\n  "id": 12345678901234567890,\n  "items": [\n    {\n      "sku": "Bolt"\n    }\n  ]\n}',
  ]);
  assert.deepEqual(await nameless(page), []);
  await shots(page, "topic");

  await box.getByLabel("Value contains").fill("fresh");
  await box.getByLabel("Live tail").check();
  await box.getByText(/^Live tail: 0 records/).waitFor();
  await broker.run(["produce", "events", "--input", "kv"], "a:fresh 1\nb:stale\nc:fresh 2\n");
  await box.getByText(/^Live tail: 2 records/).waitFor();
  await box.getByLabel("Live tail").uncheck();

  // The second step of this search is held back, as if the topic were large.
  let steps = 0;
  await page.route("**/search", (route) => {
    if (++steps !== 2) route.continue({ postData: { ...route.request().postDataJSON(), limit: 10 } });
  });
  await search({}, /^Searching: 10 records so far\. Searched 10 of 3,004/);
  assert.ok((await box.getByRole("progressbar").evaluate((bar) => bar.value)) > 0);
  await shots(page, "searching");
  await box.getByRole("button", { name: "Stop" }).click();
  await box.getByText(/^10 records, newest first/).waitFor();
  await box.getByRole("button", { name: "Load more" }).click();
  await box.getByText(/^60 records, newest first\. Searched 60 of/).waitFor();
  await broker.run(["topic", "delete", "events"]);
  await close();
  assert.deepEqual(faults.filter((one) => !one.includes("404")), []);
});

test("a topic is created, configured and deleted, and copied commands run as they are", { timeout: 60_000 }, async () => {
  const { page, faults, close } = await open(browser, `${broker.url}/`);
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  const dialog = page.getByRole("dialog");
  const click = (name, within = page) => within.getByRole("button", { name, exact: true }).click();
  await click("Create topic…");
  await dialog.getByLabel("Name", { exact: true }).fill("-p");
  await dialog.getByLabel("Partitions").fill("2");
  await dialog.getByLabel("Settings").fill("retention.ms=soon");
  await click("Create", dialog);
  await dialog.getByRole("alert").getByText(/retention\.ms/).waitFor();
  await shots(page, "create");
  await dialog.getByLabel("Settings").fill("retention.ms=86400000");
  await click("Create", dialog);
  await page.getByRole("cell", { name: "86400000 (24.0 h)" }).waitFor();

  await click("retention.ms");
  await dialog.getByLabel("Value", { exact: true }).fill("3600000");
  await shots(page, "setting");
  await click("Save", dialog);
  await page.getByRole("cell", { name: "3600000 (60 min)" }).waitFor();
  await click("Add partitions…");
  await click("Add", dialog);
  await page.getByText("-p now has 3 partitions.").waitFor();
  await click("Copy as CLI", page.getByRole("region", { name: "Partitions" }));
  await page.getByText(/^Copied: .* -- -p$/).waitFor();
  assert.match(await broker.shell(await page.evaluate(() => navigator.clipboard.readText())), /retention\.ms.*3600000/);

  await click("Delete…");
  assert.equal(await dialog.getByRole("button", { name: "Delete" }).isDisabled(), true);
  await dialog.getByLabel("Type the topic's name").fill("-p");
  await shots(page, "delete");
  await click("Delete", dialog);
  await page.getByText("Deleted topic -p.").waitFor();
  assert.equal((await broker.api("topics/-p")).error.code, "not-found");

  await page.getByRole("link", { name: "Broker" }).click();
  await page.getByRole("row", { name: `${broker.bootstrap} the address dialled PLAINTEXT` }).waitFor();
  await page.getByText("accepting records").waitFor();
  await shots(page, "broker");
  await page.getByLabel("Filter settings").fill("num.part");
  await page.getByRole("row", { name: "num.partitions 1 default" }).waitFor();
  assert.deepEqual(await nameless(page), []);
  await close();
  assert.deepEqual(faults.filter((one) => !/status of 40[04]/.test(one)), []);
});

test("a change from another machine needs the token, and a search does not", { timeout: 60_000 }, async () => {
  const { page, close } = await open(browser, `${broker.url}/#/decisions`);
  await page.setExtraHTTPHeaders({ "x-forwarded-for": "192.0.2.7" });
  await page.goto(`${broker.url}/#/topics/orders`);
  await page.getByText(/^50 records/).waitFor();
  await page.getByRole("button", { name: "Send a record…" }).click();
  await page.getByRole("button", { name: "Send", exact: true }).click();
  await page.getByLabel("Token", { exact: true }).fill(TOKEN);
  assert.equal((await broker.api("topics/orders")).partitions[0].log_end, RECORDS);
  await page.getByRole("button", { name: "Use token" }).click();
  await page.getByText("Sent to orders-0 at offset 20,000.").waitFor();
  await close();
});

test("two hundred groups and a thousand partitions do not hold the page up", { timeout: 180_000 }, async () => {
  const topics = Array.from({ length: 20 }, (_, n) => `wide-${n}`);
  await broker.run(["topic", "create", ...topics, "-p", "50"]);
  const reset = (n) => broker.run(["group", "reset", `team-${n}`, "--topic", `wide-${n % 20}`, "--to-latest", "--execute"]);
  for (let n = 0; n < 200; n += 10) await Promise.all(Array.from({ length: 10 }, (_, i) => reset(n + i)));
  const { page, faults, close } = await open(browser, `${broker.url}/`);
  const groups = page.getByRole("table", { name: /^Groups/ });
  await until(async () => (await groups.getByRole("row").count()) > 200, "all groups");
  const slow = await longestTaskMs(browser, page, 5000);
  console.log(`longest task in five seconds of 200 groups and 1,000 partitions: ${Math.round(slow)} ms of CPU time`);
  assert.ok(slow < 250, `${slow} ms`);
  await page.keyboard.press("/");
  await page.keyboard.type("team-17");
  await until(async () => (await groups.getByRole("row").count()) === 12, "the groups that match");
  await page.keyboard.press("Escape");
  await groups.getByRole("button", { name: "Group" }).click();
  await page.getByRole("columnheader", { name: "Group" }).waitFor();
  assert.equal(await page.getByRole("columnheader", { name: "Group" }).getAttribute("aria-sort"), "ascending");
  await page.keyboard.press("?");
  await page.getByRole("dialog", { name: "Legend" }).waitFor();
  await page.keyboard.press("Escape");
  await page.getByRole("dialog").waitFor({ state: "detached" });
  await shots(page, "overview");
  // Beyond a thousand rows the broker is asked.
  await broker.run(["topic", "create", ...Array.from({ length: 1000 }, (_, n) => `many-${n}`), "-p", "1"]);
  const shown = page.getByRole("table", { name: /^Topics/ });
  await page.getByText(/and 21 not shown/).waitFor();
  await page.keyboard.press("/");
  await page.keyboard.type("wide-19");
  await shown.getByRole("link", { name: "wide-19" }).waitFor();
  assert.deepEqual(await nameless(page), []);
  await close();
  assert.deepEqual(faults, []);
});

test("a page that lost its broker says so, and finds it again", { timeout: 60_000 }, async () => {
  const { page, close } = await open(browser, `${broker.url}/`);
  await page.getByText("live", { exact: true }).waitFor();
  await page.context().setOffline(true);
  await page.route("**/api/**", (route) => route.abort());
  await page.evaluate(() => (location.hash = "#/decisions"));
  await page.getByText(/no connection|connecting/).waitFor();
  await page.unroute("**/api/**");
  await page.context().setOffline(false);
  await page.getByText("live", { exact: true }).waitFor();
  await close();
});

test("with ACLs the console asks for a login, keeps the link, and says which right is missing", async (context) => {
  const directory = await mkdtemp(join(tmpdir(), "anabranch-users-"));
  context.after(() => rm(directory, { recursive: true }));
  await writeFile(join(directory, "users"), "root=secret\nann=secret\n");
  const secured = await Broker.start(PROGRAM, [
    "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
    `sasl.initial.users.file=${join(directory, "users")}`,
    "authorizer.class.name=StandardAuthorizer",
    "super.users=User:root",
  ]);
  context.after(() => secured.stop());
  const { page, close } = await open(browser, `${secured.url}/#/decisions`);
  const logIn = async (user, password) => {
    await page.getByLabel("User name").fill(user);
    await page.getByLabel("Password").fill(password);
    await page.getByRole("button", { name: "Log in" }).click();
  };
  await logIn("root", "wrong");
  await page.getByText("invalid user name or password").waitFor();
  await shots(page, "login");
  await logIn("root", "secret");
  await page.getByText("live", { exact: true }).waitFor();
  assert.equal(page.url(), `${secured.url}/#/decisions`);
  await page.getByRole("button", { name: "Log out root" }).click();
  await logIn("ann", "secret");
  await page.getByText("live", { exact: true }).waitFor();
  await page.getByRole("link", { name: "Broker" }).click();
  await page.getByText(/User:ann may not Describe the Cluster/).waitFor();
  await page.getByRole("link", { name: "Overview" }).click();
  await page.getByRole("button", { name: "Create topic…" }).click();
  await page.getByLabel("Name", { exact: true }).fill("mine");
  await page.getByRole("button", { name: "Create", exact: true }).click();
  await page.getByRole("dialog").getByText('User:ann may not Create the Topic "mine"').waitFor();
  // The session ends elsewhere.
  await page.request.post(`${secured.url}/console/logout`);
  await page.getByLabel("User name").waitFor();
  await close();
});
