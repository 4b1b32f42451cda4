// Suspends, continues and limits a consumer group, or a key, a topic or a partition of it.

import { post } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { askToken, formDialog, isChanged } from "../lib/dialog.js";
import { attribute, h, text as put } from "../lib/dom.js";
import { plural, stamp } from "../lib/format.js";
import { say } from "../lib/names.js";
import { button, field, panel, select, toast, wholeNumberInput, wholeNumberOf } from "../lib/parts.js";
import { fixedTable } from "../lib/table.js";
import { resetKeyDialog } from "./resets.js";

/** @typedef {{ key?: string, topic?: string, partition?: number }} PartName Without any field it is the whole group, or in a response a hidden key. */
/** @typedef {PartName & { suspended: boolean, stopped: boolean, until_ms?: number, waits_for?: string, records_per_second: number | null }} BrakedPart */
/** @typedef {{ topic: string, partition: number, reason: string }} WaitingPartition */
/**
 * @typedef {object} Brakes
 * @property {boolean} suspended
 * @property {boolean} stopped
 * @property {number | null} records_per_second
 * @property {number | null} slices_max
 * @property {BrakedPart[]} parts
 * @property {WaitingPartition[]} [waiting_partitions]
 */

const SUSPENDS = "Its members finish the records in work, and stay in the group with nothing assigned. Its offsets can then be reset.";
const SUSPENDS_PART = "Its members finish the records in work, and then get all records but these. No committed offset passes them.";
const CONTINUES = "Its members get the records again, and resume at the committed offsets. To spare what they share, set a limit first.";
const LIMITS = "The rate is for all members together. Those that have prefetched far more revoke their partitions once. Clearing a field removes its limit.";

/** The longest suspension that ends by itself: 366 days. */
const MINUTES_MAX = 366 * 24 * 60;

/** The most parts that a sentence names. */
const NAMED_MAX = 8;

/** @param {PartName} part */
const isNamed = (part) => part.key != null || part.topic != null;

/** @type {(part: PartName) => PartName} */
const nameOf = ({ key, topic, partition }) => ({ key, topic, partition });

/** @type {(part: PartName, other: PartName) => boolean} */
const isSamePart = (part, other) => part.key === other.key && part.topic === other.topic && part.partition === other.partition;

/** @param {string[]} names */
const named = (names) => names.slice(0, NAMED_MAX).join(", ") + (names.length > NAMED_MAX ? ` and ${names.length - NAMED_MAX} more` : "");

/** @param {PartName} part */
function partText({ key, topic, partition }) {
  if (key != null) return `key ${/^0x([\da-f]{2})+$/i.test(key) ? key : JSON.stringify(key)}`;
  if (topic == null) return "a key that you may not read";
  return partition == null ? `topic ${topic}` : `partition ${topic}-${partition}`;
}

/** @type {(group: string, part: PartName) => string} */
const subject = (group, part) => (isNamed(part) ? `${partText(part)} of ${group}` : group);

/**
 * Sends a request, and shows the notes of its response.
 * @param {string} group
 * @param {"suspend" | "continue" | "limit"} verb
 * @param {object} body
 * @param {(response: Brakes & { obstacle: string | null }) => string} done
 */
async function send(group, verb, body, done) {
  const response = await post(["groups", group, verb], body, askToken);
  const notes = (response.notes ?? []).map((/** @type {string} */ note) => ` Note: ${note}.`);
  toast(done(response) + notes.join(""), notes.length > 0 ? "bad" : "");
}

/**
 * The fields that choose what a brake is for. Those that are hidden are disabled, and are not sent.
 * @param {() => void} onChange
 * @param {string} [chosenKey] The key that is chosen at first.
 */
function partFields(onChange, chosenKey) {
  const kind = select([["group", "The whole group"], ["key", "One key"], ["topic", "One topic or partition"]]);
  const key = h("input", { class: "wide", autocomplete: "off", required: true, placeholder: "text or 0x…" });
  const force = h("input", { type: "checkbox" });
  const topic = h("input", { class: "wide", autocomplete: "off", required: true });
  const partition = wholeNumberInput({ placeholder: "all" });
  const ofKey = h("fieldset", {}, field("Value of the ordering key", key), h("label", {}, force, " Also if no sampled record has it, or other keys would wait"));
  const ofTopic = h("fieldset", {}, field("Name of the topic", topic), field("Number of the partition", partition));

  function show() {
    ofKey.hidden = ofKey.disabled = kind.value !== "key";
    ofTopic.hidden = ofTopic.disabled = kind.value !== "topic";
  }

  if (chosenKey != null) {
    kind.value = "key";
    key.value = chosenKey;
  }
  show();
  kind.addEventListener("input", show);
  for (const input of [kind, key, topic, partition]) input.addEventListener("input", onChange);
  // The consent was for another key.
  key.addEventListener("input", () => { force.checked = false; });
  return {
    elements: [field("Applies to", kind), ofKey, ofTopic],
    isGroup: () => kind.value === "group",
    /** @returns {PartName & { force?: true }} */
    target() {
      if (kind.value === "key") return { key: key.value, force: force.checked || undefined };
      if (kind.value === "topic") return { topic: topic.value.trim(), partition: wholeNumberOf(partition) ?? undefined };
      return {};
    },
  };
}

/**
 * @param {string} group
 * @param {string} [key] The key to offer; without one, the whole group.
 */
export function suspendDialog(group, key) {
  const effect = h("p", {}, key == null ? SUSPENDS : SUSPENDS_PART);
  const fields = partFields(() => { effect.textContent = fields.isGroup() ? SUSPENDS : SUSPENDS_PART; }, key);
  const minutes = wholeNumberInput({ min: 1, max: MINUTES_MAX, placeholder: "no end" });

  function request() {
    const time = wholeNumberOf(minutes);
    return { ...fields.target(), for_ms: time == null ? undefined : time * 60_000 };
  }

  formDialog({
    title: `Suspend ${group}`,
    content: [...fields.elements, field("Minutes until it ends", minutes), effect],
    verb: "Suspend",
    command: () => cli.suspension(group, "suspend", request()),
    async submit() {
      const target = request();
      await send(group, "suspend", target, () => `Suspending ${subject(group, target)}. This page shows when its members have stopped.`);
    },
  });
}

/**
 * Returns the suspensions that the user can end: first that of the whole group.
 * @param {Brakes | undefined} brakes
 * @returns {PartName[]}
 */
export function suspensions(brakes) {
  const parts = (brakes?.parts ?? []).filter((part) => part.suspended && isNamed(part));
  return [...(brakes?.suspended ? [{}] : []), ...parts.map(nameOf)];
}

/**
 * Returns a sentence on the suspensions that remain after one has ended; empty if none does.
 * @param {Brakes | undefined} brakes
 * @param {PartName} [ended]
 */
export function stillSuspended(brakes, ended) {
  if (brakes?.suspended && (!ended || isNamed(ended))) return "The whole group is still suspended, so its members get no records.";
  const others = (brakes?.parts ?? []).filter((part) => part.suspended && !(ended && isNamed(ended) && isSamePart(part, ended)));
  return others.length === 0 ? "" : `Still suspended: ${named(others.map(partText))}.`;
}

/**
 * @param {string} group
 * @param {Brakes | undefined} brakes
 * @param {PartName[]} [choices]
 */
export function continueDialog(group, brakes, choices = suspensions(brakes)) {
  const choice = select(choices.map((part, at) => [at, isNamed(part) ? partText(part) : "The whole group"]));
  const target = () => choices[Number(choice.value)];
  const effect = h("p");

  function describe() {
    const part = target();
    const isTopicSuspended = part.partition != null && suspensions(brakes).some((other) => isSamePart(other, { topic: part.topic }));
    const isCovered = isNamed(part) && (brakes?.suspended || isTopicSuspended);
    put(effect, `${isCovered ? "This ends only its own suspension." : CONTINUES} ${stillSuspended(brakes, part)}`);
  }

  choice.addEventListener("input", describe);
  describe();
  formDialog({
    title: `Continue ${group}`,
    content: [field("Applies to", choice), effect],
    verb: "Continue",
    command: () => cli.suspension(group, "continue", target()),
    async submit() {
      const part = target();
      await send(group, "continue", part, (now) => {
        const rest = stillSuspended(now);
        return rest ? `Ended the suspension of ${subject(group, part)}. ${rest}` : `Continued ${subject(group, part)}.`;
      });
    },
  });
}

/**
 * @param {number | null | undefined} value
 * @param {number} max
 */
const limitInput = (value, max) => wholeNumberInput({ min: 1, max, placeholder: "none", value: String(value ?? "") });

/**
 * @param {string} group
 * @param {Brakes | undefined} brakes
 * @param {string} [key] The key to offer; without one, the whole group.
 */
export function limitDialog(group, brakes, key) {
  const rate = limitInput(brakes?.records_per_second, 2 ** 31 - 1);
  const slices = limitInput(brakes?.slices_max, 4096);
  const ofGroup = h("fieldset", {}, field("Members for a partition", slices));
  const fields = partFields(showLimits, key);

  function showLimits() {
    const present = fields.isGroup() ? brakes : brakes?.parts.find((part) => isSamePart(part, fields.target()));
    // What the user has typed stays.
    const typed = isChanged(rate) ? rate.value : null;
    rate.defaultValue = String(present?.records_per_second ?? "");
    rate.value = typed || rate.defaultValue;
    ofGroup.hidden = ofGroup.disabled = !fields.isGroup();
  }

  showLimits();
  /** @param {HTMLInputElement} input */
  const changed = (input) => (isChanged(input) ? wholeNumberOf(input) : undefined);
  const limits = () => ({ ...fields.target(), records_per_second: changed(rate), slices_max: fields.isGroup() ? changed(slices) : undefined });
  formDialog({
    title: `Limit ${group}`,
    content: [...fields.elements, field("Records a second", rate), ofGroup, h("p", { class: "quiet" }, LIMITS)],
    verb: "Limit",
    ready: () => isChanged(rate) || (fields.isGroup() && isChanged(slices)),
    command: () => cli.limit(group, limits()),
    async submit() {
      const body = limits();
      const whose = subject(group, body);
      await send(group, "limit", body, ({ obstacle }) => (obstacle ? `The limits of ${whose} do not hold in full yet: ${obstacle}.` : `Changed the limits of ${whose}.`));
    },
  });
}

/**
 * @param {string} group
 * @param {PartName} part
 */
function removeLimitDialog(group, part) {
  const body = { ...part, records_per_second: null };
  formDialog({
    title: `Remove a limit of ${group}`,
    content: [h("p", {}, `The members then get the records of ${partText(part)} as fast as they read them.`)],
    verb: "Remove limit",
    command: () => cli.limit(group, body),
    submit: () => send(group, "limit", body, () => `Removed the limit of ${subject(group, part)}.`),
  });
}

/**
 * Returns a row for each brake of a part.
 * @param {string} group
 * @param {Brakes | undefined} brakes
 * @param {BrakedPart} part
 */
function partRows(group, brakes, part) {
  const name = partText(part);
  /**
   * @param {string} state
   * @param {string} verb
   * @param {() => void} lift
   */
  function row(state, verb, lift) {
    const lifts = button(`${verb}…`, lift, "small");
    attribute(lifts, "aria-label", `${verb}: ${name}`);
    const label = h("span");
    say(label, name);
    return [label, state, isNamed(part) ? lifts : ""];
  }
  const rows = [];
  if (part.suspended) {
    const end = part.until_ms == null ? "" : ` until ${stamp(part.until_ms).slice(0, -4)}`;
    const state = part.stopped ? `suspended${end}` : `being suspended${part.waits_for ? `: ${part.waits_for}. Restart members that no longer poll.` : ""}`;
    rows.push(row(state, "Continue", () => continueDialog(group, brakes, [nameOf(part)])));
  }
  const { key } = part;
  if (part.stopped && key != null) {
    rows.push(row("its records can be discarded or replayed", "Reset", () => resetKeyDialog(group, key, name)));
  }
  if (part.records_per_second != null) {
    rows.push(row(`at most ${plural(part.records_per_second, "record")} a second`, "Remove limit", () => removeLimitDialog(group, nameOf(part))));
  }
  return rows;
}

/**
 * Returns a paragraph for each reason why partitions wait whole.
 * @param {WaitingPartition[]} waiting
 */
function waitingNotes(waiting) {
  return [...new Set(waiting.map((partition) => partition.reason))].map((reason) => {
    const names = waiting.filter((partition) => partition.reason === reason).map(({ topic, partition }) => `${topic}-${partition}`);
    return h("p", { class: "explanation problem" }, `All keys of ${named(names)} wait, since a suspended key needs a split, and ${reason}.`);
  });
}

/**
 * The keys, topics and partitions that have a brake. It is hidden without any.
 * @param {string} group
 */
export function brakesPanel(group) {
  const { element, body } = panel("Brakes", { command: () => cli.limit(group, {}), scroll: true });
  element.hidden = true;
  let shown = "";
  return {
    element,
    /** @param {Brakes | undefined} brakes */
    show(brakes) {
      const parts = brakes?.parts ?? [];
      const waiting = brakes?.waiting_partitions ?? [];
      const state = JSON.stringify([parts, waiting, brakes?.suspended]);
      if (state === shown) return;
      shown = state;
      element.hidden = parts.length === 0;
      const rows = parts.flatMap((part) => partRows(group, brakes, part));
      body.replaceChildren(fixedTable("Keys, topics and partitions with a brake", { Part: "name", Brake: "name", Action: null }, rows), ...waitingNotes(waiting));
    },
  };
}
