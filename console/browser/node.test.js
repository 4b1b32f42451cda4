// The console of a node in front of a real Kafka, beside real members.

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { fileURLToPath } from "node:url";
import { Broker, until } from "./broker.js";
import { KAFKA_JARS, startKafka } from "./kafka.js";
import { launch, nameless, open, openFor, shots } from "./page.js";

const TOPIC = "orders-of-the-payments-platform-eu-settlement-and-accounting";
const GROUP = "billing-of-the-payments-platform-eu-settlement-and-reporting";
const TOKEN = "0123456789abcdef";
const OPTIONS = { timeout: 600_000 };
const WAIT_MS = 120_000;

/** The consumer of the Java guide. It reads `orders` as the group `billing`, and prints each record. */
const JAVA_MEMBER = fileURLToPath(new URL("../../docs/guide/java/Billing.java", import.meta.url));

let directory;
let inKafka;
let kafka;
let node;
let browser;

before(async () => {
  kafka = await startKafka();
  directory = await mkdtemp(join(tmpdir(), "anabranch-node-"));
  await writeFile(join(directory, "token"), TOKEN);
  // The node forgets a group without members within a second, and not five minutes.
  const settings = ["offsets.retention.check.interval.ms=1000", `admin.token.file=${join(directory, "token")}`];
  await Promise.all([Broker.start(process.env.ANABRANCH, settings, kafka.bootstrap).then((started) => (node = started)), launch().then((launched) => (browser = launched))]);
  inKafka = ["-b", kafka.bootstrap, "--timeout", "60s"];
  await node.run(["topic", "create", TOPIC, ...inKafka]);
  await node.run(["produce", TOPIC, "--input", "kv", ...inKafka], Array.from({ length: 5000 }, (_, n) => `k${n % 97}:order ${n} ${"x".repeat(1000)}\n`).join(""));
  node.member(TOPIC, GROUP, 20_000);
});

after(async () => {
  await browser?.close();
  await node?.stop();
  await kafka?.stop();
  await rm(directory, { recursive: true, force: true });
});

const visit = (context, hash, prepare) => openFor(context, browser, `${node.url}/#/${hash}`, prepare);

/** Creates a topic in Kafka with the records `record 0` to `record 9`. */
async function createInKafka(topic) {
  await node.run(["topic", "create", topic, ...inKafka]);
  await node.run(["produce", topic, ...inKafka], Array.from({ length: 10 }, (_, n) => `record ${n}\n`).join(""));
}

const tile = (page, name) => page.locator(".tile").filter({ has: page.getByText(name, { exact: true }) }).locator("dd > span");

test("a node shows Kafka's group and records, and suspends and continues the group", { timeout: 300_000 }, async () => {
  const { page, faults, close } = await open(browser, `${node.url}/#/nodes`);
  page.setDefaultTimeout(120_000);
  const button = (name) => page.getByRole("button", { name, exact: true });
  await page.getByText(`in front of Kafka at ${kafka.bootstrap}`).waitFor();
  await shots(page, "node-nodes");
  await page.getByRole("link", { name: "Overview" }).click();
  await page.getByRole("table", { name: /^Groups/ }).getByRole("link", { name: GROUP }).click();
  const offsets = page.getByRole("table", { name: "Offsets of the group" });
  await offsets.getByRole("row", { name: new RegExp(`^${TOPIC} 0 [1-9][\\d,]* 5,000 `) }).waitFor();
  assert.equal(await button("Reset offsets…").count(), 0);
  assert.deepEqual(await nameless(page), []);
  await shots(page, "node-group");

  await button("Suspend…").click();
  await button("Suspend").click();
  await page.locator(".badges").getByText("Suspended").waitFor();
  assert.equal((await node.api(`groups/${GROUP}/custody`)).state, "held");
  await button("Continue…").click();
  await button("Continue").click();
  await button("Suspend…").waitFor();

  await offsets.getByRole("link", { name: TOPIC }).click();
  await page.getByRole("table", { name: "Partitions of the topic" }).getByRole("row", { name: "0 0 5,000 5,000" }).waitFor();
  await shots(page, "node-topic");
  await page.goto(`${node.url}/#/topics/${TOPIC}/0/4,321`);
  await page.getByText(/^order 4321 x/).waitFor();
  await close();
  assert.deepEqual(faults, []);
});

test("a group that has stopped with a backlog stays in the lists, and has its page", OPTIONS, async (context) => {
  await createInKafka("refunds");
  await node.run(["consume", "refunds", "--group", "died", "--from", "start", "-n", "3"]);
  const isForgotten = async () => (await node.api("groups/died/reset-plan?topic=refunds&partition=0&offset=0")).error?.code === "not-found";
  await until(isForgotten, "the node to drop the group's state", WAIT_MS);
  const { page, button } = await visit(context, "");
  await page.getByRole("row", { name: /^died Empty 0 7 7 / }).waitFor();
  assert.match(await node.run(["group", "list"]), /^died\b/m);
  await page.getByRole("link", { name: "refunds", exact: true }).click();
  await page.getByRole("table", { name: "Groups that read the topic" }).getByRole("row", { name: "died 7 1" }).getByRole("link").click();
  await page.getByText("Group died has no members at this node, and 7 unread records.").waitFor();
  await page.getByRole("table", { name: "Offsets of the group" }).getByRole("row", { name: /^refunds 0 3 10 7 7/ }).waitFor();
  await button("Suspend…").waitFor();
  await shots(page, "node-stopped");
});

test("a topic and a group that only Kafka has are opened from the search box, down to a record", OPTIONS, async (context) => {
  await createInKafka("Ledger");
  await node.run(["group", "reset", "auditors", "--topic", "Ledger", "--to-offset", "4", "--execute", ...inKafka]);
  const { page, button } = await visit(context, "topics/Ledger");
  await page.getByRole("table", { name: "Partitions of the topic" }).getByRole("row", { name: "0 0 10 10" }).waitFor();
  await shots(page, "node-unused-topic");
  await button("Open record").click();
  await page.getByText("record 9", { exact: true }).waitFor();
  await node.run(["produce", "Ledger", ...inKafka], "just now\n");
  await page.getByRole("link", { name: "Next" }).click();
  await page.getByText("just now", { exact: true }).waitFor();
  await shots(page, "node-record");

  await page.getByRole("searchbox").fill("auditors");
  await page.getByText("No group in use at this address matches “auditors”.").waitFor();
  await shots(page, "node-search");
  await page.getByRole("link", { name: "the group “auditors”" }).click();
  await page.getByText("Group auditors does not use this node, and has a lag of 7 records in Kafka; it has no members.").waitFor();
  await page.getByRole("table", { name: "Offsets of the group" }).getByRole("row", { name: /^Ledger 0 4 11 7/ }).waitFor();
  assert.equal(await button("Suspend…").count(), 0);
  node.background(["consume", "Ledger", "--group", "auditors", ...inKafka]);
  await page.getByText("1 of its members is connected to Kafka directly").waitFor();
  await tile(page, "Members").getByText("1").waitFor();
  await shots(page, "node-unused-group");
  await page.goto(`${node.url}/#/groups/nobody`);
  await page.getByText('there is no group "nobody"').waitFor();
});

test("an operator behind a proxy releases a split group of Java members with the token, and no record is lost or repeated", OPTIONS, async (context) => {
  const count = 6000;
  await node.run(["topic", "create", "orders", ...inKafka]);
  await node.run(["produce", "orders", "--input", "kv", ...inKafka], Array.from({ length: count }, (_, n) => `k${n % 997}:${n} ${"x".repeat(1000)}\n`).join(""));
  await node.enable("billing");
  const members = ["a", "b"].map((name) => node.beside("java", ["-cp", KAFKA_JARS, JAVA_MEMBER, name], { BOOTSTRAP_SERVERS: node.bootstrap }));
  // The members print about 40 records a second, as fast as their output is read.
  const printed = members.map(() => "");
  let isPaced = true;
  const pace = setInterval(() => members.forEach((member, at) => (printed[at] += member.stdout.read(isPaced ? 4000 : undefined) ?? "")), 100);
  context.after(() => clearInterval(pace));

  const { page, dialog, button } = await visit(context, "groups/billing", (tab) => tab.setExtraHTTPHeaders({ "x-forwarded-for": "192.0.2.7" }));
  await page.locator(".tile").getByText("1 split").waitFor();
  await until(() => printed.every((lines) => lines !== ""), "both members to work", WAIT_MS);
  await button("Release…").click();
  await shots(page, "node-release");
  await dialog.getByRole("button", { name: "Release" }).click();
  await page.getByLabel("Token", { exact: true }).fill(TOKEN);
  await button("Use token").click();
  await page.getByText(/^Releasing billing/).waitFor();
  isPaced = false;
  for (const [at, member] of members.entries()) member.stdout.on("data", (chunk) => (printed[at] += chunk)).resume();
  await page.getByText("Kafka coordinates it, through this node.").waitFor();
  await button("Release…").waitFor({ state: "hidden" });
  await page.getByRole("table", { name: "Offsets of the group" }).getByRole("row", { name: /^orders 0 6,000 6,000 0/ }).waitFor();
  await Promise.all(members.map((member) => member.kill("SIGTERM") && once(member, "close")));
  const numbers = printed.join("").trim().split("\n").map((line) => Number(line.split(" ")[2]));
  assert.deepEqual(numbers.toSorted((a, b) => a - b), Array.from({ length: count }, (_, n) => n));
});

// This is the last test, since it stops Kafka.
test("without Kafka every page says what /readyz says", OPTIONS, async (context) => {
  const { page } = await visit(context, "");
  await page.getByText("live", { exact: true }).waitFor();
  await kafka.stop();
  await page.getByRole("alert").getByText("This node is not ready: the node cannot reach Kafka.").waitFor();
  await page.getByRole("table", { name: "Live nodes" }).getByRole("cell", { name: "no: the node cannot reach Kafka" }).waitFor();
  assert.equal(await (await fetch(`${node.url}/readyz`)).text(), "the node cannot reach Kafka\n");
  assert.doesNotMatch(await page.locator("body").innerText(), /standby/);
  await shots(page, "node-outage");
});
