// The top of a group's page: the broker's diagnosis, the records at which the group is stalled, and its failing and hot keys.

import { get, post } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { askToken, formDialog, whilePending } from "../lib/dialog.js";
import { attribute, h, text as put, visible } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { recordLink, searchLink } from "../lib/links.js";
import { button, copyButton, toast } from "../lib/parts.js";
import { brakeKey, keyLabel, loudestKeys, suspendableKey } from "../lib/tenant.js";
import { upstream } from "../lib/upstream.js";
import { limitDialog, suspendDialog } from "./brakes.js";
import { loadRecord } from "./record.js";
import { tenantNote } from "./tenant.js";

/**
 * @import { Apart } from "../lib/apart.js"
 * @import { Deferral } from "../lib/deferral.js"
 * @import { Text } from "../lib/search.js"
 * @typedef {{ topic: string, partition: number, offset: number }} Address
 * @typedef {Address & { may_read: boolean, at_gap?: boolean, needs_restart?: boolean, key?: Text, may_suspend_key?: boolean }} Stall
 * @typedef {Stall & { text: string }} FailingKey
 * @typedef {Address & { key: Text | null, order_by?: string, is_missing?: boolean, text: string }} HotKey
 * @typedef {{ condition: string, unread: number, enabled?: boolean, summary: string, action: string | null, stalls: Stall[], failing_keys?: FailingKey[], hot_keys: HotKey[], keepers?: { text: string, members: string[] }, held_back?: { text: string, routine?: boolean }[], ordering?: string[], custody_text?: string, deferral?: Deferral, apart?: Apart, brakes?: import("./brakes.js").Brakes }} Health
 */

/** @type {Record<string, string>} */
const TONES = { stalled: "bad", "caught-up": "good", backlog: "", "no-offsets": "" };

/** The broker sends a diagnosis every two seconds. After this time without one, the last is marked as old. */
const VALID_MS = 15_000;

/** @param {Health} health */
function toneOf({ condition, action, stalls, deferral, apart }) {
  if (condition === "set-apart") return action || apart?.warnings.length ? "warn" : "";
  if (condition === "deferring") return deferral?.advice ? "warn" : "";
  if (condition === "no-offsets" && stalls.length > 0) return "warn";
  return TONES[condition] ?? (action ? "warn" : "");
}

/**
 * Shows sentences in which backticks enclose commands.
 * @param {HTMLElement} element
 * @param {string} sentences
 */
export function putWithCode(element, sentences) {
  const pieces = visible(sentences).split("`");
  if (element.textContent !== pieces.join("")) element.replaceChildren(...pieces.map((piece, at) => (at % 2 ? h("code", {}, piece) : piece)));
}

/** @param {string} group */
export function healthBanner(group) {
  const [summary, action, rows] = [h("p", { class: "sentence" }), h("p", { class: "quiet" }), h("ul")];
  const custody = h("p", { class: "quiet", hidden: true });
  const ordering = h("p", { class: "quiet", hidden: true });
  const keepers = h("p", { class: "quiet", hidden: true });
  const advice = h("p", { hidden: true });
  const heldBack = h("p", { class: "quiet", hidden: true });
  const tenant = tenantNote(group);
  const element = h("section", { class: "health", "aria-label": "State of the group", hidden: true }, summary, advice, action, keepers, heldBack, rows, tenant.element, ordering, custody);
  let [shownRows, timer] = ["", 0];
  /** @type {Health["brakes"]} */
  let brakes;

  /**
   * Returns the button that suspends a key; null if it cannot be named.
   * @param {string | null} key
   */
  function suspendButton(key) {
    if (key == null) return null;
    const suspend = button("Suspend key…", () => suspendDialog(group, key), "small");
    attribute(suspend, "aria-label", `Suspend key ${key}`);
    return suspend;
  }

  /**
   * Returns the buttons that suspend and limit a key; none if it cannot be named.
   * @param {string | null} key
   */
  function brakeButtons(key) {
    if (key == null) return [];
    const limit = button("Limit key…", () => limitDialog(group, brakes, key), "small");
    attribute(limit, "aria-label", `Limit key ${key}`);
    return [suspendButton(key), limit].flatMap((control) => control ?? []);
  }

  return {
    element,
    /** @param {Health} health */
    show(health) {
      attribute(element, "class", `health ${toneOf(health)}`);
      put(summary, health.summary);
      tenant.show(health);
      put(custody, health.custody_text ?? "");
      custody.hidden = !health.custody_text;
      putWithCode(action, health.action ?? "");
      putWithCode(ordering, health.ordering?.join(" ") ?? "");
      ordering.hidden = !health.ordering;
      const unusual = health.held_back?.filter((held) => !held.routine) ?? [];
      put(heldBack, unusual.map((held) => held.text).join(" "));
      heldBack.hidden = unusual.length === 0;
      put(keepers, [health.deferral?.roles ?? health.keepers?.text ?? [], health.apart?.details ?? []].flat().join(" "));
      keepers.hidden = keepers.textContent === "";
      putWithCode(advice, [health.deferral?.advice ?? [], health.apart?.warnings ?? []].flat().join(" "));
      advice.hidden = advice.textContent === "";
      // Rows stay while they name the same records, so that their buttons keep the focus.
      brakes = health.brakes;
      const loud = loudestKeys(health.apart);
      // Only an enabled group can brake a key.
      const hot = health.hot_keys.map((hotKey) => (health.enabled && !hotKey.is_missing ? brakeKey(hotKey.key) : null));
      const failing = health.failing_keys ?? [];
      const stalls = health.stalls.filter((stall) => !failing.some((key) => recordLink(key) === recordLink(stall)));
      const wanted = JSON.stringify([[failing, stalls].map((records) => records.map(rowIdentity)), health.hot_keys.map(recordLink), loud, hot]);
      if (wanted !== shownRows) {
        rows.replaceChildren(
          ...failing.map((key) => h("li", {}, h("span", { class: "failing" }), recordControls(group, key, suspendButton(suspendableKey(key))))),
          ...stalls.map((stall) => stallRow(group, stall, suspendButton(suspendableKey(stall)))),
          ...health.hot_keys.map((hotKey, at) => hotKeyRow(hotKey, brakeButtons(hot[at]))),
          ...loud.map((key) => h("li", {}, "Set apart:", h("code", {}, key), brakeButtons(key))),
        );
      }
      shownRows = wanted;
      failing.forEach((key, at) => put(rows.querySelectorAll(".failing")[at], key.text));
      health.hot_keys.forEach((hot, at) => put(rows.querySelectorAll(".hot")[at], health.summary.includes(hot.text) ? "" : `A hot key: ${hot.text}.`));
      const time = text.clock(Date.now());
      clearTimeout(timer);
      timer = setTimeout(() => {
        attribute(element, "class", "health warn");
        put(summary, `The broker has not reported the group's state since ${time}. Then: ${health.summary}`);
      }, VALID_MS);
    },
  };
}

/**
 * @param {string} group
 * @param {Stall} stall
 * @param {HTMLElement | null} suspend
 */
function stallRow(group, stall, suspend) {
  const key = stall.key ? h("span", {}, "key ", h("code", {}, keyLabel(stall.key))) : null;
  return h("li", {}, h("code", {}, `${stall.topic}-${stall.partition}, offset ${stall.offset}`), key, recordControls(group, stall, suspend));
}

/**
 * Returns what the row of a stall or a failing key is drawn from, without the figures that change.
 * @param {Stall} stall
 */
const rowIdentity = (stall) => [recordLink(stall), stall.at_gap, stall.needs_restart, stall.key, stall.may_suspend_key];

/**
 * Returns the controls that open a record, suspend its key, and skip it.
 * @param {string} group
 * @param {Stall} stall
 * @param {HTMLElement | null} suspend
 */
function recordControls(group, stall, suspend) {
  const open = stall.may_read ? h("a", { href: recordLink(stall) }, "Open the record") : copyButton(() => cli.record(stall));
  const skip = stall.at_gap || stall.needs_restart ? null : button("Skip…", () => skipDialog(group, stall));
  return [open, suspend, skip];
}

/**
 * @param {HotKey} hot
 * @param {HTMLElement[]} buttons
 */
function hotKeyRow(hot, buttons) {
  const row = h("li", {}, h("span", { class: "hot" }));
  if (hot.is_missing) row.append("A user who may read the topic can print such a record:", copyButton(() => cli.record(hot)));
  else if (!hot.key) row.append("A user who may read the topic can print a record with this key:", copyButton(() => cli.record(hot)));
  else if (upstream.role || hot.order_by || hot.key.hex || !/^\P{Cc}{1,256}$/u.test(hot.key.text)) row.append(h("a", { href: recordLink(hot) }, "Open a record with this key"));
  else row.append(h("a", { href: searchLink(hot.topic, { key: hot.key.text, exact: "1", partition: String(hot.partition) }) }, "Show the key's records"));
  row.append(...buttons);
  return row;
}

/**
 * @param {string} group
 * @param {Stall} stall
 */
function skipDialog(group, stall) {
  const { topic, partition, offset } = stall;
  const agreed = h("input", { type: "checkbox" });
  const orderingKey = h("p", { hidden: true });
  // The dialog works without the key, which this user may not be allowed to read.
  get(["groups", group, "ordering"], { topic, partition, offset }).catch(() => ({})).then(({ record }) => {
    put(orderingKey, record?.text ?? "");
    orderingKey.hidden = !record;
  });
  formDialog({
    title: `Skip offset ${offset} of ${topic}-${partition}`,
    content: [
      stall.may_read ? h("div", { class: "result" }, loadRecord(topic, String(partition), String(offset))) : null,
      orderingKey,
      h("p", { class: "quiet" }, "The record stays in the topic for other groups. A member that has fetched it is assigned the partition again; restart one that no longer polls."),
      h("label", {}, agreed, `Group ${group} will not process this record`),
    ],
    verb: "Skip",
    confirmed: () => agreed.checked,
    command: () => cli.skip(group, stall),
    async submit(submission) {
      await whilePending(submission, () => post(["groups", group, "skip"], { topic, partition, offset }, askToken));
      toast(`Skipped offset ${offset} of ${topic}-${partition}.`);
    },
  });
}
