// The rows of failing keys. No member of these tests can seek back, so the diagnosis is given.

import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { Broker } from "./broker.js";
import { launch, nameless, open } from "./page.js";

let broker;
let browser;

before(async () => {
  [broker, browser] = await Promise.all([Broker.start(process.env.ANABRANCH), launch()]);
});

after(async () => {
  await browser?.close();
  await broker?.stop();
});

const KEY = "<img src=x>`a`";

/** Returns a diagnosis with a key that is set aside, and one in place that the user may not read. */
function health(seconds) {
  const hidden = { topic: "secret", partition: 0, offset: 9, may_read: false };
  const named = { topic: "jobs", partition: 2, offset: 1145, may_read: true, key: { text: KEY }, may_suspend_key: true };
  const failing_keys = [{ ...named, text: `Failing for ${seconds} s: key "${KEY}".` }, { ...hidden, text: "Failing for 9 s: a key." }];
  return { condition: "stalled", unread: 40, summary: "It is stalled.", action: null, stalls: [hidden], hot_keys: [], failing_keys };
}

test("a failing key is shown as text, and its buttons keep the focus while its figures change", { timeout: 120_000 }, async () => {
  const { page, faults, close } = await open(browser, `${broker.url}/#/`);
  const show = (diagnosis) =>
    page.evaluate(async (shown) => {
      window.banner ??= (await import("/console/views/health.js")).healthBanner("jobs");
      if (!window.banner.element.isConnected) document.body.prepend(window.banner.element);
      window.banner.element.hidden = false;
      window.banner.show(shown);
    }, diagnosis);
  await show(health(45));
  const rows = page.getByRole("region", { name: "State of the group" }).getByRole("listitem");
  assert.equal(await rows.count(), 2, "the stall at a failing key has no second row");
  await rows.first().getByText(`Failing for 45 s: key "${KEY}".`, { exact: true }).waitFor();
  assert.equal(await rows.first().getByRole("link", { name: "Open the record" }).getAttribute("href"), "#/topics/jobs/2/1145");
  assert.equal(await rows.last().getByRole("button", { name: /^Suspend/ }).count(), 0);
  assert.deepEqual(await nameless(page), []);

  await rows.first().getByRole("button", { name: `Suspend key ${KEY}` }).focus();
  await show(health(47));
  await rows.first().getByText("Failing for 47 s").waitFor();
  await page.keyboard.press("Enter");
  await page.getByRole("dialog").getByText(`anabranch group suspend jobs --key '${KEY}'`).waitFor({ state: "attached" });
  await close();
  assert.deepEqual(faults, []);
});
