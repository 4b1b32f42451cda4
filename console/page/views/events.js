// The stored history of a group: its events up to some time, or the members that had a record or a key.

import { get } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { h, text as put } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { field, panel, wholeNumberInput, wholeNumberOf } from "../lib/parts.js";
import { fixedTable } from "../lib/table.js";

/**
 * @typedef {{ at_ms: number | null, topic?: string, partition?: number | null, offset?: string, key?: string }} Question
 * @typedef {{ topic: string, order_by: string }} OrderingKey
 * @typedef {{ time_ms: number, kind: string, text: string }} Entry
 * @typedef {{ member: string, is_match: boolean, is_current: boolean, since_ms: number, until_ms: number,
 *   slot: number | null, from_offset: number | null, committed_offset: number | null }} Term
 */

/** The most events that are listed. */
const EVENTS = 200;

const HINT = "Name an offset or a key to find the member that had it. Without them, the group's events are listed.";

/** @param {string} group */
export function eventsPanel(group) {
  const inputs = {
    topic: h("input", { maxlength: 249 }),
    partition: wholeNumberInput({ min: 0, class: "small" }),
    offset: wholeNumberInput({ max: text.OFFSET_MAX }),
    key: h("input", { maxlength: 1024 }),
  };
  const time = h("input", { type: "datetime-local", step: 1 });
  const result = h("div", { "aria-live": "polite" }, h("p", { class: "quiet" }, HINT));
  const keyLabel = h("span");
  /** @type {OrderingKey[] | null} Null while they are not known. */
  let orderingKeys = null;
  const showKeyLabel = () => put(keyLabel, keyFieldName(orderingKeys, inputs.topic.value.trim()));
  const form = h(
    "form",
    { class: "fields", on: { submit, input: showKeyLabel } },
    field("In topic", inputs.topic),
    field("In partition", inputs.partition),
    field("Record offset", inputs.offset),
    field(keyLabel, inputs.key),
    field("At local time", time),
    h("button", { class: "action main", type: "submit" }, "Look up"),
  );
  const box = panel("Who had what", { command: () => cli.history(group, question()) });
  box.body.classList.add("events");
  box.body.append(form, result);
  let latest = null;

  /** Learns the group's ordering keys, and returns whether it has a history. */
  async function readHistory() {
    const history = await get(["groups", group, "history"], { limit: 0 }).catch(() => null);
    orderingKeys = history && (history.ordering_keys ?? []);
    showKeyLabel();
    return history != null;
  }

  /** @returns {Question} */
  function question() {
    const at_ms = time.value ? new Date(time.value).getTime() : null;
    if (!inputs.offset.value && !inputs.key.value) return { at_ms };
    // A slice offset is too large for a number.
    const offset = text.wholeNumber(inputs.offset.value)?.toString();
    return { topic: inputs.topic.value.trim() || undefined, partition: wholeNumberOf(inputs.partition), offset, key: inputs.key.value || undefined, at_ms };
  }

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    const asked = question();
    latest = asked;
    const shown = await lookUp(group, asked).catch((error) => [h("p", { role: "alert" }, error.message)]);
    if (asked === latest) result.replaceChildren(...shown);
  }

  /** @type {Promise<boolean> | null} Resolves to whether the group has a history, which one that is gone may have left. */
  let remains = null;
  let turn = 0;

  /** @type {string | undefined} */
  let knownOrder;

  /** @param {{ isGone?: boolean, isShareGroup?: boolean, order?: string }} state `order` changes with the group's ordering keys. */
  async function show({ isGone, isShareGroup, order }) {
    const own = ++turn;
    if (order !== knownOrder) remains = null;
    knownOrder = order;
    if (!isShareGroup) remains ??= readHistory();
    const isShown = isGone ? await remains : !isShareGroup;
    if (own === turn) box.element.hidden = !isShown;
  }

  showKeyLabel();
  box.element.hidden = true;
  return { element: box.element, show };
}

/**
 * Returns what the field for a key takes. A topic with an ordering key is split by that, whatever the records' keys are.
 * @param {OrderingKey[] | null} orderingKeys
 * @param {string} topic Empty if the user has named none.
 */
function keyFieldName(orderingKeys, topic) {
  if (!orderingKeys) return "Key, or value of the ordering key";
  const found = orderingKeys.filter((key) => topic === "" || key.topic === topic);
  if (found.length === 0) return "Record key";
  return `Value of ${[...new Set(found.map((key) => key.order_by))].join(" or ")}`;
}

/**
 * @param {string} group
 * @param {Question} question
 */
async function lookUp(group, question) {
  if (question.offset == null && question.key == null) {
    return events(await get(["groups", group, "history"], { until_ms: question.at_ms, limit: EVENTS }));
  }
  const owners = await get(["groups", group, "owners"], question);
  return [...owners.partitions.flatMap(answer), h("p", { class: "quiet" }, beginning(owners))];
}

/** @param {{ begins_ms: number | null }} history */
function beginning({ begins_ms }) {
  if (begins_ms == null) return "The history has not begun: no member has joined.";
  return `The history begins at ${text.stamp(begins_ms)}.`;
}

/** @param {{ begins_ms: number | null, entries: Entry[], has_earlier: boolean }} history */
function events(history) {
  const rows = history.entries.toReversed().map((entry) => [text.stamp(entry.time_ms), entry.kind, entry.text]);
  const earlier = history.has_earlier ? " Name a time for earlier events." : "";
  return [...grid("Events", { Time: null, Event: null, "What happened": "name" }, rows), h("p", { class: "quiet" }, beginning(history) + earlier)];
}

/** @param {{ text: string, terms: Term[] }} partition */
function answer(partition) {
  const rows = partition.terms.map((term) => [
    term.is_match ? h("strong", {}, term.member) : term.member,
    text.stamp(term.since_ms),
    term.is_current ? "now" : text.stamp(term.until_ms),
    String(term.slot ?? "all"),
    String(term.from_offset ?? "–"),
    String(term.committed_offset ?? "–"),
  ]);
  return [h("p", {}, partition.text), ...grid("Owners", { Member: "name", Since: null, Until: null, Slot: null, "From offset": null, Committed: null }, rows)];
}

/**
 * Returns a table as the only element of a list, which is empty without rows.
 * @param {string} name
 * @param {Record<string, string | null>} columns
 * @param {(string | Node)[][]} rows
 */
function grid(name, columns, rows) {
  if (rows.length === 0) return [];
  return [h("div", { class: "rows", tabindex: 0, role: "group", "aria-label": name }, fixedTable(name, columns, rows))];
}
