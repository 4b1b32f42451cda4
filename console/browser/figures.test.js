// The console's figures and sentences are those of the broker and of the commands, and its names can be read.

import assert from "node:assert/strict";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { Broker, until } from "./broker.js";
import { SIZES, launch, open, shots } from "./page.js";

const OPTIONS = { timeout: 120_000 };

/** Returns a name of 60 characters that differs from its like only in the middle. */
const longName = (kind, region) => `${kind}-of-the-payments-platform-${region}-settlement-and-reconciliation`.padEnd(60, "s").slice(0, 60);

let broker;
let browser;

before(async () => {
  [broker, browser] = await Promise.all([Broker.start(process.env.ANABRANCH), launch()]);
});

after(async () => {
  await browser?.close();
  await broker?.stop();
});

/** Opens a page that is closed with the test. */
async function visit(context, hash, at = broker) {
  const { page, close } = await open(browser, `${at.url}/#/${hash}`);
  context.after(close);
  await page.context().grantPermissions(["clipboard-read", "clipboard-write"]);
  return page;
}

const tile = (page, name) => page.locator(".tile", { has: page.getByRole("term").getByText(name, { exact: true }) }).getByRole("definition");

async function copied(page, panel) {
  await page.evaluate(() => navigator.clipboard.writeText(""));
  await page.getByRole("region", { name: panel }).getByRole("button", { name: "Copy as CLI" }).click();
  const read = () => page.evaluate(() => navigator.clipboard.readText());
  await until(read, "a command in the clipboard");
  return read();
}

test("a member that hangs at its first record has no lag as Kafka counts it, and is not suspended", OPTIONS, async (context) => {
  await broker.run(["topic", "create", "large"]);
  await broker.run(["produce", "large"], `${"x".repeat(900_000)}\n`.repeat(3));
  const member = broker.background(["consume", "large", "--group", "hung"], "pipe");
  await new Promise((resolve) => { member.stdout.once("readable", resolve); });
  const page = await visit(context, "groups/hung");
  await page.getByRole("row", { name: /^large 0 none 3 – / }).waitFor();
  assert.equal(await tile(page, "Lag").textContent(), "0as Kafka counts it");
  await broker.run(["group", "config", "hung", "elastic.suspended=true"]);
  await page.locator(".badges").getByText("Suspending").waitFor();
  await page.goto(`${broker.url}/#/`);
  await page.getByRole("row", { name: /^hung Suspending/ }).waitFor();
});

test("a topic's figures cover all its partitions, and a record says how many headers it has", OPTIONS, async (context) => {
  await broker.run(["topic", "create", "wide", "-p", "1001"]);
  const headers = Array.from({ length: 40 }, (_, n) => ["-H", `h${n}=v`]).flat();
  await broker.run(["produce", "wide", "-p", "1000", ...headers], "a\nb\n");
  const page = await visit(context, "topics/wide");
  await page.getByRole("button", { name: "Details of partition 1000, offset 0" }).click();
  assert.equal(await tile(page, "Records").textContent(), "2");
  assert.notEqual(await tile(page, "Size").textContent(), "0 B");
  await page.getByText(/^the first 32 of 40/).waitFor();
  await broker.run(["topic", "delete", "wide"]);
});

test("a copied search finds the records of the page", OPTIONS, async (context) => {
  await broker.run(["topic", "create", "cities"]);
  const records = [["k1", String.raw`"Z\u00fcrich"`], ["k10", "ZÜRICH"], ["zürich", "k1"], ["K1", "Bern"]];
  const lines = records.map(([key, value]) => JSON.stringify({ key, value, headers: [{ key: "to", value: key }] }));
  await broker.run(["produce", "cities", "--input", "json"], lines.join("\n"));
  const page = await visit(context, "");
  for (const [query, offsets] of [["key=k1&exact=1", ["0"]], ["value=zürich", ["0", "1"]], ["header=to=k1&key=0", ["1"]]]) {
    await page.goto(`${broker.url}/#/topics/cities?oldest=1&${query}`);
    await page.reload();
    await page.getByText(/Searched all 4 offsets/).waitFor();
    assert.deepEqual(await page.getByRole("table", { name: "Messages" }).getByRole("link").allTextContents(), offsets);
    const printed = await broker.shell(await copied(page, "Messages"));
    assert.deepEqual(printed.trim().split("\n").map((line) => line.split(" ")[1]), offsets, query);
  }
});

test("the live tail follows a transaction to its end, and the broker's page a setting", OPTIONS, async (context) => {
  await broker.run(["topic", "create", "ledger"]);
  const page = await visit(context, "topics/ledger");
  await page.getByLabel("Live tail").check();
  await page.getByText(/^Live tail: 0 records/).waitFor();
  const producer = broker.background(["produce", "ledger", "--transactional-id", "books"], "ignore", "pipe");
  producer.stdin.write("entry\n");
  await page.getByRole("cell", { name: "unstable entry" }).waitFor();
  producer.stdin.end();
  await page.getByRole("cell", { name: "entry", exact: true }).waitFor();

  await page.getByRole("link", { name: "Broker" }).click();
  await page.getByLabel("Filter settings").fill("log.retention.bytes");
  await page.getByRole("row", { name: /^log.retention.bytes -1/ }).waitFor();
  await broker.run(["cluster", "config", "log.retention.bytes=999999999"]);
  await page.getByRole("row", { name: /^log.retention.bytes 999999999/ }).waitFor();
});

test("a user is told of groups that are hidden, and copies commands with the broker's address", OPTIONS, async (context) => {
  const directory = await mkdtemp(join(tmpdir(), "anabranch-users-"));
  context.after(() => rm(directory, { recursive: true }));
  await writeFile(join(directory, "users"), "root=secret\nann=secret\n");
  await writeFile(join(directory, "root"), "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.username=root\nsasl.password=secret\n");
  const secured = await Broker.start(process.env.ANABRANCH, [
    "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
    `sasl.initial.users.file=${join(directory, "users")}`,
    "authorizer.class.name=StandardAuthorizer",
    "super.users=User:root",
  ]);
  context.after(() => secured.stop());
  for (const command of ["topic create orders", "group reset billing --topic orders --to-earliest --execute", "acl add --user ann --topic orders --operation all"]) {
    await secured.run([...command.split(" "), "--command-config", join(directory, "root")]);
  }
  const page = await visit(context, "topics/orders", secured);
  await page.getByLabel("User name").fill("ann");
  await page.getByLabel("Password").fill("secret");
  await page.getByRole("button", { name: "Log in" }).click();
  await page.getByText("No group that you may see has committed offsets").waitFor();
  await page.getByText(/ · node \d/).waitFor();
  assert.ok((await copied(page, "Partitions")).includes(`-b ${secured.bootstrap}`));
  await page.getByRole("button", { name: "Delete…" }).click();
  await page.getByText(/committed offsets of any group that reads it and that you may not see/).waitFor();
});

/** Returns the texts of cells and headings that are cut, in a sliver or beyond their panel, and the page's width if it is wider than the window. */
function unreadable(page) {
  return page.evaluate(() => {
    const isCut = (element) => element.scrollWidth > element.clientWidth + 1;
    const names = [...document.querySelectorAll("main :is(td:not(.preview), h1:not(.hidden-label), h3, .head)")].filter(isCut);
    const slivers = [...document.querySelectorAll("td:is(.name, .preview:not(.key))")].filter((cell) => cell.checkVisibility() && cell.clientWidth < 120);
    // On a laptop only columns without names may need scrolling.
    const cells = [...document.querySelectorAll("td")].filter((cell) => innerWidth < 700 || cell.textContent.includes("payments-platform"));
    const beyond = cells.filter((cell) => cell.getBoundingClientRect().right > cell.closest(".panel").getBoundingClientRect().right);
    const { scrollWidth } = document.documentElement;
    return [...[...names, ...slivers, ...beyond].map((element) => element.textContent), ...(scrollWidth > innerWidth ? [`a page of ${scrollWidth} px`] : [])];
  });
}

test("names of 60 characters are whole on a phone and on a laptop", OPTIONS, async (context) => {
  const [topic, group] = [longName("topic", "eu"), longName("group", "eu")];
  await broker.run(["topic", "create", topic, longName("topic", "us"), "-p", "2", "-c", "retention.ms=86400000"]);
  await broker.run(["produce", topic, "--input", "kv"], Array.from({ length: 4000 }, (_, n) => `customer-${n % 500}:{"note":"${"x ".repeat(400)}"}\n`).join(""));
  await broker.run(["group", "reset", longName("group", "us"), "--topic", topic, "--to-earliest", "--execute"]);
  await broker.enable(group);
  for (let member = 0; member < 3; member++) broker.member(topic, group, 20_000);
  await until(async () => (await broker.api(`groups/${group}`)).partitions?.some((one) => one.committed > 0), "a commit", 90_000);
  const page = await visit(context, "");
  for (const [name, hash, words] of [
    ["overview", "", longName("group", "us")],
    ["group", `groups/${group}`, `${topic}-1`],
    ["topic", `topics/${topic}`, "50 records"],
    ["record", `topics/${topic}/0/0`, "Log offset 0"],
    ["decisions", "decisions", "refusals"],
    ["broker", "broker", "accepting records"],
  ]) {
    await page.goto(`${broker.url}/#/${hash}`);
    await page.getByText(words).first().waitFor();
    if (name === "group") {
      await page.getByRole("button", { name: "Look up" }).click();
      await page.getByRole("group", { name: "Events" }).waitFor();
    }
    for (const size of [SIZES.narrow, SIZES.wide]) {
      await page.setViewportSize(size);
      assert.deepEqual(await unreadable(page), [], `${name} at ${size.width} px`);
    }
    await shots(page, `names-${name}`);
  }
});
