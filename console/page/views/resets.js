// Where a reset goes, and the reset of one suspended key.

import { ask, post } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { askToken, dryRun, formDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { button, field, select, toast } from "../lib/parts.js";
import { fixedTable } from "../lib/table.js";

/** @typedef {{ topic: string, partition: number, current: number, new_offset: number, skipped_records: number, repeated_records: number, is_estimate: boolean }} KeyStep */

const TARGETS = [
  ["earliest", "the earliest offset"],
  ["latest", "the latest offset"],
  ["offset", "an offset"],
  ["time_ms", "a time"],
  ["shift_by", "the current offset plus"],
];

/**
 * @param {string} kind
 * @param {string} value
 */
function target(kind, value) {
  if (kind === "earliest" || kind === "latest") return kind;
  if (value === "") throw new Error("enter a value to reset to");
  if (kind === "time_ms") return { time_ms: new Date(value).getTime() };
  if (kind === "offset") return { offset: text.offset(value).value };
  const [, sign = "", digits = ""] = /^\s*([-−+]?)(.*)$/.exec(value) ?? [];
  const records = Number(text.wholeNumber(digits) ?? NaN);
  if (!Number.isSafeInteger(records)) throw new Error(`"${value}" is not a number of records; enter one such as -500`);
  return { shift_by: sign === "" || sign === "+" ? records : -records };
}

/** The fields that choose where a reset goes. */
export function targetFields() {
  const to = select(TARGETS, { on: { input: show } });
  const value = h("input", { class: "small" });
  const valueField = field("Value", value);

  function show() {
    const isTime = to.value === "time_ms";
    valueField.hidden = ["earliest", "latest"].includes(to.value);
    value.type = isTime ? "datetime-local" : "text";
    value.step = "1";
    value.classList.toggle("small", !isTime);
  }

  show();
  return {
    elements: [field("Reset to", to), valueField],
    target: () => target(to.value, value.value),
    note: () => (to.value === "offset" ? text.offset(value.value).note : ""),
  };
}

/** @param {KeyStep[]} steps */
function keySteps(steps) {
  const rows = steps.map((step) => {
    const counts = [step.skipped_records, step.repeated_records].map((records) => (step.is_estimate ? "about " : "") + text.count(records));
    return [`${step.topic}-${step.partition}`, text.count(step.current), text.count(step.new_offset), ...counts];
  });
  return fixedTable("Dry run of the reset", { Partition: "name", "Current offset": "number", "New offset": "number", Skipped: "number", Repeated: "number" }, rows);
}

/**
 * Discards or replays the records of a suspended key, after showing what that does.
 * @param {string} group
 * @param {string} key
 * @param {string} name The key in words.
 */
export function resetKeyDialog(group, key, name) {
  const to = targetFields();
  const dry = dryRun({
    request: () => ({ key, to: to.target() }),
    ask: (request) => ask(["groups", group, "reset-key"], request, askToken),
    show: (plan) => [to.note(), keySteps(plan.steps)],
  });
  formDialog({
    title: `Reset ${name} of ${group}`,
    content: [
      h("p", { class: "quiet" }, "Only this key's records are skipped or repeated, and it stays suspended. The latest offset is the one at the moment of the reset."),
      h("div", { class: "fields", on: { input: dry.discard } }, ...to.elements),
      dry.element,
    ],
    buttons: [button("Dry run", () => dry.make())],
    verb: "Reset key",
    confirmed: () => dry.shown() != null,
    command: () => cli.resetKey(group, dry.agreed().request),
    async submit() {
      await post(["groups", group, "reset-key"], { ...dry.agreed().request, execute: true }, askToken);
      toast(`Reset ${name} of ${group}. Continue ends its suspension.`);
    },
  });
}
