// The console of a node that relays logins to a real Kafka with SCRAM and ACLs.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { promisify } from "node:util";
import { Broker, until } from "./broker.js";
import { startKafka } from "./kafka.js";
import { launch, open } from "./page.js";

const PROGRAM = process.env.ANABRANCH;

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
  for (const topic of ["orders", "salaries"]) {
    await administer(["topic", "create", topic]);
    await administer(["produce", topic], "a\nb\nc\n");
  }
  const settings = [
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
