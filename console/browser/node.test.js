// The console of a node in front of a real Kafka, beside a real member.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Broker } from "./broker.js";
import { startKafka } from "./kafka.js";
import { launch, nameless, open, shots } from "./page.js";

const TOPIC = "orders-of-the-payments-platform-eu-settlement-and-accounting";
const GROUP = "billing-of-the-payments-platform-eu-settlement-and-reporting";

let kafka;
let node;
let browser;

before(async () => {
  kafka = await startKafka();
  await Promise.all([Broker.start(process.env.ANABRANCH, [], kafka.bootstrap).then((started) => (node = started)), launch().then((launched) => (browser = launched))]);
  const inKafka = ["-b", kafka.bootstrap, "--timeout", "60s"];
  await node.run(["topic", "create", TOPIC, ...inKafka]);
  await node.run(["produce", TOPIC, "--input", "kv", ...inKafka], Array.from({ length: 5000 }, (_, n) => `k${n % 97}:order ${n} ${"x".repeat(1000)}\n`).join(""));
  node.member(TOPIC, GROUP, 20_000);
});

after(async () => {
  await browser?.close();
  await node?.stop();
  await kafka?.stop();
});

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
