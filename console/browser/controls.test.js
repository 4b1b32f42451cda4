// Names and records with bidirectional controls, which would reverse the text that follows them.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Broker } from "./broker.js";
import { launch, open } from "./page.js";

const GROUP = "bill\u202eing";
const SHOWN_GROUP = String.raw`bill\u202eing`;

let broker;
let browser;

before(async () => {
  [broker, browser] = await Promise.all([Broker.start(process.env.ANABRANCH), launch()]);
  await broker.run(["topic", "create", "orders"]);
  const record = { key: "k\u2067ey", value: '{"to\u202e":"a\u202e12"}', headers: [{ key: "h\u202e", value: "v\u200f" }] };
  await broker.run(["produce", "orders", "--input", "json"], `${JSON.stringify(record)}\n`.repeat(5_000));
  // The member's client id has the group's name in it.
  broker.member("orders", GROUP, 1_000);
});

after(async () => {
  await browser?.close();
  await broker?.stop();
});

/** Returns the texts and labels of a page that have a bidirectional control. */
function withControls(page) {
  return page.evaluate(() => {
    const labels = [...document.querySelectorAll("*")].flatMap((element) => ["title", "aria-label"].map((name) => element.getAttribute(name)));
    return [document.title, document.body.textContent, ...labels].flatMap((words) => words?.match(/.{0,30}\p{Bidi_Control}/gu) ?? []);
  });
}

test("no page shows a bidirectional control, and links still lead to the group", { timeout: 120_000 }, async () => {
  const { page, faults, close } = await open(browser, `${broker.url}/#/`);
  await page.getByRole("link", { name: /^bill/ }).first().click();
  await page.getByRole("region", { name: "State of the group" }).getByText(/^Group bill/).waitFor();
  await page.getByRole("row", { name: /bill.*ing-1/ }).first().waitFor();
  assert.deepEqual(await withControls(page), []);
  await page.getByText(`Group ${SHOWN_GROUP} `).first().waitFor();
  for (const [hash, words] of [
    ["", SHOWN_GROUP],
    ["topics/orders", SHOWN_GROUP],
    ["topics/orders", String.raw`k\u2067ey`],
    ["topics/orders/0/0", String.raw`"a\u202e12"`],
    [`topics/${encodeURIComponent("no\u202ene")}`, String.raw`no\u202ene`],
  ]) {
    await page.goto(`${broker.url}/#/${hash}`);
    await page.getByText(words).first().waitFor();
    assert.deepEqual(await withControls(page), [], hash);
  }
  await close();
  assert.deepEqual(faults.filter((fault) => !fault.includes("404")), []);
});
