// The console of a node that relays logins to a real Kafka with SCRAM and ACLs, over HTTPS.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { setDefaultCACertificates } from "node:tls";
import { promisify } from "node:util";
import { Broker, until } from "./broker.js";
import { startKafka } from "./kafka.js";
import { launch, open, openFor } from "./page.js";

const PROGRAM = process.env.ANABRANCH;
const TOKEN = "0123456789abcdef";

/** Five times the 15 s within which a revoked password stops working. */
const REVOKED_MS = 75_000;

let directory;
let kafka;
let node;
let browser;

/** Runs a command as Kafka's administrator. */
function administer(args, input = "") {
  const running = promisify(execFile)(PROGRAM, [...args, "-b", kafka.bootstrap]);
  running.child.stdin.on("error", () => {}).end(input);
  return running;
}

/** Sets a user's password in Kafka, and returns the path of the user's client properties. */
async function setPassword(user, password) {
  const path = join(directory, user);
  await writeFile(path, password, { mode: 0o600 });
  await administer(["user", "set", user, "--password-file", path]);
  const login = `sasl.mechanism=SCRAM-SHA-512\nsasl.username=${user}\nsasl.password=${password}\n`;
  await writeFile(path, `security.protocol=SASL_PLAINTEXT\n${login}`);
  return path;
}

function allow(user, operation, ...resources) {
  return administer(["acl", "add", "--user", user, "--operation", operation, ...resources]);
}

before(async () => {
  directory = await mkdtemp(join(tmpdir(), "anabranch-logins-"));
  kafka = await startKafka({ isSecured: true });
  const service = await setPassword("service", "secret-of-service");
  const ann = await setPassword("ann", "secret-of-ann");
  await allow("service", "All", "--topic", "*", "--group", "*");
  await allow("ann", "Read", "--topic", "orders", "--group", "billing");
  await allow("ann", "Read", "--topic", "invoices", "--group", "accounts");
  for (const topic of ["orders", "salaries", "invoices", "bonuses"]) {
    await administer(["topic", "create", topic]);
    await administer(["produce", topic], "a\nb\nc\n");
  }
  // Nothing uses these through the node.
  for (const topic of ["invoices", "bonuses"]) await administer(["group", "reset", "accounts", "--topic", topic, "--to-earliest", "--execute"]);
  await administer(["group", "reset", "board", "--topic", "invoices", "--to-earliest", "--execute"]);
  const secure = join(directory, "secure");
  await promisify(execFile)(PROGRAM, ["init", "--secure", secure, "--host", "127.0.0.1"]);
  setDefaultCACertificates([await readFile(join(secure, "ca.pem"), "utf8")]);
  await writeFile(join(directory, "token"), TOKEN);
  const settings = [
    "admin.tls=true",
    `ssl.keystore.location=${join(secure, "broker.pem")}`,
    `admin.token.file=${join(directory, "token")}`,
    "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT",
    "sasl.enabled.mechanisms=SCRAM-SHA-512",
    `upstream.config=${service}`,
  ];
  node = await Broker.start(PROGRAM, settings, kafka.secured);
  node.background(["consume", "orders", "--group", "billing", "--from", "start", "--command-config", ann]);
  node.background(["consume", "salaries", "--group", "payroll", "--from", "start", "--command-config", service]);
  const authorization = `Basic ${btoa("service:secret-of-service")}`;
  const hasBothGroups = async () => {
    const overview = await (await fetch(`${node.url}/api/v1/overview`, { headers: { authorization } })).json();
    return overview.groups?.filter((group) => group.members > 0).length === 2;
  };
  await until(hasBothGroups, "both groups to use the node", 120_000);
  browser = await launch();
});

after(async () => {
  await browser?.close();
  await node?.stop();
  await kafka?.stop();
  await rm(directory, { recursive: true, force: true });
});

/** Logs in on a page that is closed with the test. Without a name the password is a token. */
async function logInAs(context, user, password) {
  const { page } = await openFor(context, browser, `${node.url}/`);
  await page.getByLabel("User name").fill(user);
  await page.getByLabel("Password").fill(password);
  await page.getByRole("button", { name: "Log in" }).click();
  await page.getByText("live", { exact: true }).waitFor();
  return page;
}

test("the token shows what uses the node, and neither records nor Kafka's other topics and groups", async (context) => {
  const page = await logInAs(context, "", TOKEN);
  const [cookie] = await page.context().cookies();
  assert.deepEqual([new URL(page.url()).protocol, cookie.secure, cookie.httpOnly], ["https:", true, true]);
  await page.getByRole("link", { name: "payroll", exact: true }).first().waitFor();
  for (const [hash, words] of [
    ["topics/salaries/0/0", "Kafka decides who may read this record"],
    ["topics/invoices", 'topic "invoices" is not in use at this node, and Kafka decides who may see its other topics'],
    ["groups/accounts", 'group "accounts" is not in use at this node, and Kafka decides who may see its other groups'],
  ]) {
    await page.goto(`${node.url}/#/${hash}`);
    await page.getByText(words).first().waitFor();
  }
});

test("a user sees those of Kafka's other topics and groups that Kafka lets the user describe", async (context) => {
  const page = await logInAs(context, "ann", "secret-of-ann");
  await page.goto(`${node.url}/#/groups/accounts`);
  await page.getByText("Group accounts does not use this node, and has a lag of 3 records in Kafka").waitFor();
  const topic = page.getByRole("table", { name: "Offsets of the group" }).getByRole("link", { name: "invoices" });
  await topic.waitFor();
  assert.doesNotMatch(await page.locator("body").innerText(), /bonuses/);
  await topic.click();
  await page.getByRole("button", { name: "Open record" }).click();
  await page.getByText(/^Log offset 2 /).waitFor();
  await page.goto(`${node.url}/#/topics/bonuses`);
  await page.getByText('User:ann may not Describe the Topic "bonuses"').waitFor();
  await page.goto(`${node.url}/#/groups/board`);
  await page.getByText('User:ann may not Describe the Group "board"').first().waitFor();
});

test("a user of Kafka logs in, has Kafka's rights, and is logged out by a new password", async () => {
  const { page, close } = await open(browser, `${node.url}/`);
  const logIn = async (password) => {
    await page.getByLabel("User name").fill("ann");
    await page.getByLabel("Password").fill(password);
    await page.getByRole("button", { name: "Log in" }).click();
  };
  await logIn("wrong");
  await page.getByText("invalid user name or password").waitFor();
  await logIn("secret-of-ann");
  await page.getByText("live", { exact: true }).waitFor();
  await page.getByRole("link", { name: "billing", exact: true }).first().waitFor();
  assert.doesNotMatch(await page.locator("body").innerText(), /payroll|salaries|Create topic/);

  await page.getByRole("link", { name: "billing", exact: true }).first().click();
  await page.getByRole("button", { name: "Suspend…" }).click();
  const dialog = page.getByRole("dialog");
  const suspend = dialog.getByRole("button", { name: "Suspend", exact: true });
  await suspend.click();
  await dialog.getByText('User:ann may not AlterConfigs the Group "billing"').waitFor();
  await allow("ann", "AlterConfigs", "--group", "billing");
  // Kafka applies an ACL after it has responded.
  const mayChange = async () => (await page.request.post(`${node.url}/api/v1/groups/billing/resume`, { data: {} })).status() !== 403;
  await until(mayChange, "the new ACL to apply");
  await suspend.click();
  await page.getByRole("button", { name: "Continue…" }).waitFor({ timeout: 90_000 });

  await setPassword("ann", "another-secret");
  await page.getByLabel("User name").waitFor({ timeout: REVOKED_MS });
  await logIn("secret-of-ann");
  await page.getByText("invalid user name or password").waitFor();
  await logIn("another-secret");
  await page.getByRole("button", { name: "Log out ann" }).waitFor();
  await close();
});

// This is the last test, since it stops Kafka.
test("a user who may not describe the cluster learns that Kafka is down", async (context) => {
  const page = await logInAs(context, "service", "secret-of-service");
  await kafka.stop();
  await page.getByRole("alert").getByText("This node is not ready: the node cannot reach Kafka.").waitFor();
  assert.doesNotMatch(await page.locator("body").innerText(), /standby/);
});
