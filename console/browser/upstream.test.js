// The console of a node in upstream mode. A broker on its own log serves the page and its data; what a node responds
// differently is mocked.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Broker } from "./broker.js";
import { launch, nameless, open, shots } from "./page.js";

const NODES = [
  { id: 7, kafka: "a.test:9092", http: "a.test:9644", shards: [0] },
  { id: 8, kafka: "<b>b.test:9092", http: null, shards: [] },
];
const SHARDS = [
  { shard: 0, owner: 7, kafka: "a.test:9092", http: "a.test:9644" },
  { shard: 1, owner: null, kafka: null, http: null },
];
const OWNER = { upstream: ["kafka1:9092"], name: "default", node_id: 7, shard: 0, role: "owner", nodes: NODES, shards: SHARDS };
const STANDBY = { ...OWNER, node_id: 8, role: "standby" };

/** The GET routes of an owner. */
const SERVED = /^(overview|events|counters|decisions|(groups|topics)\/[^/]+|groups\/[^/]+\/(offsets|plan|health|lag|history)|topics\/[^/]+\/record)$/;

let broker;
let browser;

before(async () => {
  [broker, browser] = await Promise.all([Broker.start(process.env.ANABRANCH), launch()]);
  await broker.run(["topic", "create", "orders"]);
  await broker.run(["produce", "orders"], "a\nb\nc\n");
  await broker.run(["consume", "orders", "--group", "billing", "--from", "start", "-n", "1"]);
});

after(async () => {
  await browser?.close();
  await broker?.stop();
});

/** Opens a page of a node whose `GET cluster` gives `node.cluster`. */
function openNode(node, hash) {
  const respond = async (route) => {
    const path = new URL(route.request().url()).pathname.slice("/api/v1/".length);
    const reject = (status, code) => route.fulfill({ status, json: { error: { code, message: `rejected: ${code}` } } });
    if (path === "cluster") return route.fulfill({ json: node.cluster });
    if (node.cluster.role === "standby") return reject(503, "standby");
    if (path === "broker") return route.fulfill({ json: { ...(await broker.api("broker")), durability: "upstream" } });
    return route.request().method() === "GET" && SERVED.test(path) ? route.fallback() : reject(501, "upstream-mode");
  };
  return open(browser, `${broker.url}/${hash}`, "light", "wide", (page) => page.route(/\/api\/v1\//, respond));
}

async function absent(page, words) {
  assert.deepEqual(await page.getByText(words).filter({ visible: true }).allTextContents(), []);
}

test("an owner lists nodes and shards, and asks for nothing that upstream mode lacks", async () => {
  const { page, faults, close } = await openNode({ cluster: OWNER }, "#/topics/orders");
  await page.getByRole("table", { name: "Partitions of the topic" }).waitFor();
  await page.getByText(/^Kafka has this topic's size/).waitFor();
  await page.getByRole("region", { name: "Records" }).getByRole("button", { name: "Copy as CLI" }).waitFor();
  await absent(page, /^(Messages|Size|Created|Add partitions…|Delete…|Change…)$/);
  await shots(page, "upstream-topic");
  await page.keyboard.press("o");
  await page.getByRole("row", { name: /^billing Empty 0 2 2/ }).waitFor();
  await absent(page, /^(Stored|Size|Disk free|Create topic…)$/);
  await shots(page, "upstream-overview");
  await page.getByRole("link", { name: "billing" }).click();
  await page.getByText(/its offsets in Kafka/).waitFor();
  await page.getByRole("table", { name: "Offsets of the group" }).getByRole("row", { name: /^orders 0 1 3 2/ }).waitFor();
  await absent(page, /^Reset offsets…$/);
  await shots(page, "upstream-group");
  await page.keyboard.press("b");
  await page.getByRole("table", { name: "Listeners" }).waitFor();
  await absent(page, /^(Disk|Disk free|Settings)$/);
  await shots(page, "upstream-broker");
  await page.getByRole("link", { name: "Nodes" }).click();
  const shards = page.getByRole("table", { name: "Shards and their owners" });
  assert.equal(await shards.getByRole("row", { name: "0 7 (this node) a.test:9092" }).getByRole("link").getAttribute("href"), "http://a.test:9644/");
  await page.getByText("1 without an owner").waitFor();
  await page.getByRole("row", { name: "8 none: a standby <b>b.test:9092 –" }).waitFor();
  await absent(page, /is a standby/);
  assert.deepEqual(await nameless(page), []);
  await shots(page, "upstream-nodes");
  assert.deepEqual(faults, []);
  await close();
});

test("a standby links to the same page of the owner, and follows a takeover both ways", async () => {
  const node = { cluster: STANDBY };
  const { page, faults, close } = await openNode(node, "#/topics/orders");
  const notice = page.getByRole("status").filter({ hasText: "This node is a standby." });
  assert.equal(await notice.getByRole("link").getAttribute("href"), "http://a.test:9644/#/topics/orders");
  await absent(page, /rejected|no connection|^Overview$/);
  await shots(page, "upstream-standby");
  node.cluster = OWNER;
  await page.getByRole("table", { name: "Partitions of the topic" }).waitFor();
  node.cluster = { ...STANDBY, shard: 1 };
  await notice.getByText(/no owner at the moment/).waitFor();
  assert.equal(await notice.getByRole("link").count(), 0);
  assert.deepEqual(faults.filter((fault) => !fault.includes("status of 503")), []);
  await close();
});

test("with automatic placement a shard has a standby, topics and groups", async () => {
  const shards = [{ ...SHARDS[0], standby: 8, topics: 12, groups: 5 }];
  const { page, faults, close } = await openNode({ cluster: { ...OWNER, shards } }, "#/nodes");
  await page.getByRole("row", { name: "0 7 (this node) 8 12 5" }).waitFor();
  await absent(page, /ports/);
  assert.deepEqual(faults, []);
  await close();
});

test("a group's page says who coordinates it, and can enable and release it", async () => {
  const custody = { state: "merging", direct_members: 0, obstacle: null, split_partitions: 1, repeated_records: 1200 };
  const health = { ...(await broker.api("groups/billing/health")), custody, custody_text: "This node coordinates it." };
  const events = { overview: await broker.api("overview"), gone: "billing", health };
  const body = Object.entries(events).map(([name, data]) => `event: ${name}\ndata: ${JSON.stringify(data)}\n\n`).join("");
  const releases = [];
  const { page, close } = await open(browser, `${broker.url}/#/groups/billing`, "light", "wide", async (page) => {
    await page.route(/\/api\/v1\/events/, (route) => route.fulfill({ contentType: "text/event-stream", body }));
    await page.route(/\/release$/, (route) => {
      releases.push(route.request().postDataJSON());
      return route.fulfill({ json: custody });
    });
  });
  const dialog = page.getByRole("dialog");
  await page.getByText("This node coordinates it.").waitFor();
  await page.getByRole("button", { name: "Release…" }).click();
  await dialog.getByLabel(/deliver about 1,200 committed records again/).check();
  await dialog.getByText(/anabranch group release billing --force/).waitFor();
  await dialog.getByRole("button", { name: "Release" }).click();
  await page.getByText(/^Releasing billing/).waitFor();
  assert.deepEqual(releases, [{ force: true }]);

  await page.getByRole("button", { name: "Enable…" }).click();
  await dialog.getByLabel("The application passes the checklist").check();
  await dialog.getByRole("button", { name: "Enable" }).click();
  await page.getByText(/^Enabled splitting/).waitFor();
  assert.match(await broker.run(["group", "config", "billing"]), /elastic\.order\s+key/);
  await close();
});

test("the page of nodes says why a node gets no work, and which groups tie the traffic to one", async () => {
  const nodes = [NODES[0], { ...NODES[1], hindrance: "drained", reason: "an operator has drained it" }];
  const knot = { node: 7, percent: 80, topics: ["a", "b"], groups: ["<b>jobs</b>"] };
  const { page, faults, close } = await openNode({ cluster: { ...OWNER, nodes, knot } }, "#/nodes");
  await page.getByText("no: an operator has drained it").waitFor();
  await page.getByText(/80 % of the traffic must stay at node 7.*<b>jobs<\/b>.*a, b/).waitFor();
  assert.deepEqual(faults, []);
  await close();
});

test("a broker on its own log has no page of nodes", async () => {
  const { page, faults, close } = await open(browser, `${broker.url}/#/nodes`);
  await page.getByRole("link", { name: "billing" }).waitFor();
  await absent(page, /^Nodes$/);
  assert.deepEqual(faults, []);
  await close();
});
