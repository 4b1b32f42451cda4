// Admin requests about a group. A split, merge or reset shows a dry run first.

import { get, post } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { label, sentence } from "../lib/decisions.js";
import { askToken, openDialog } from "../lib/dialog.js";
import { h, text as put } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { say } from "../lib/names.js";
import { button, field, select, toast } from "../lib/parts.js";

function failed(error) {
  return h("p", { class: "problem" }, error.message);
}

/** Tells the planner to leave a group alone, or to go on. */
export async function setPaused(app, group, paused) {
  try {
    const { suspended } = await post(["groups", group, paused ? "pause" : "resume"], {}, askToken);
    const done = paused ? `Paused the planner for ${group}.` : `Resumed the planner for ${group}.`;
    if (suspended) toast(`${done} The group is still suspended: Continue lets it work again.`);
    else toast(paused ? `${done} Its members keep consuming: Suspend stops them.` : done);
    app.refresh();
  } catch (error) {
    toast(error.message, "bad");
  }
}

/** Splits or merges a partition: what would be decided is shown first. */
export function orderDialog(app, name, verb, group, owners) {
  const places = group.partitions.map((one) => [JSON.stringify([one.topic, one.partition]), `${one.topic}-${one.partition}`]);
  const place = select(places, { on: { change: () => rehearse() } });
  const result = h("div", { class: "result", role: "status" });
  const command = h("code", { class: "command" });
  const act = button(verb === "split" ? "Split" : "Merge", () => order(), "main");
  const { dialog } = openDialog(
    verb === "split" ? `Split a partition of ${name}` : `Merge the slices of a partition of ${name}`,
    h("p", { class: "quiet" }, verb === "split" ? "Gives one more member a part of its unread records. A dry run is shown below." : "Gives all its slots to one member. A dry run is shown below."),
    field("Partition", place),
    result,
    command,
    h("div", { class: "buttons" }, button("Cancel", () => dialog.close()), act),
  );
  let asked = 0;

  function body(dryRun) {
    const [topic, partition] = JSON.parse(place.value);
    return { topic, partition, dry_run: dryRun };
  }

  async function rehearse() {
    const mine = ++asked;
    act.disabled = true;
    if (!place.value) return put(result, "The group has no partitions.");
    const { topic, partition } = body(true);
    put(command, cli[verb](name, topic, partition, false));
    result.replaceChildren(h("p", { class: "quiet" }, "Asking the planner…"));
    try {
      const plan = await post(["groups", name, verb], body(true), askToken);
      if (mine !== asked) return;
      show(result, plan.decisions, owners, verb);
      act.disabled = !plan.decisions.some((one) => one.outcome === "decided");
    } catch (error) {
      if (mine === asked) result.replaceChildren(failed(error));
    }
  }

  async function order() {
    act.disabled = true;
    try {
      const done = await post(["groups", name, verb], body(false), askToken);
      const decided = done.decisions.find((one) => one.outcome === "decided");
      if (!decided) return show(result, done.decisions, owners, verb);
      dialog.close();
      toast(spoken(decided, owners));
      app.refresh();
    } catch (error) {
      result.replaceChildren(failed(error));
    }
  }

  rehearse();
}

function spoken(one, owners) {
  return sentence(one, (id) => owners.name(id), owners.ids());
}

const NOTHING_TO_DO = {
  split: "Nothing to split: the group has no members, or each has a slice already.",
  merge: "Nothing to merge: this partition is not split.",
};

function show(result, decisions, owners, verb) {
  const lines = decisions.map((one) => {
    const tone = one.outcome === "decided" ? "good" : "warn";
    const words = h("span", { title: one.text });
    say(words, spoken(one, owners), [one.group, ...owners.ids().map((id) => owners.name(id))]);
    return h("p", {}, h("span", { class: `badge ${tone}` }, label(one, text)), " ", words);
  });
  result.replaceChildren(...(lines.length > 0 ? lines : [h("p", { class: "quiet" }, NOTHING_TO_DO[verb])]));
}

const TARGETS = [
  ["earliest", "the earliest offset"],
  ["latest", "the latest offset"],
  ["offset", "an offset"],
  ["time_ms", "a time"],
  ["shift_by", "the current offset plus"],
];

/** Sets committed offsets, after showing what that does. */
export async function resetDialog(app, name) {
  let offsets;
  try {
    offsets = await get(["groups", name, "offsets"]);
  } catch (error) {
    return toast(error.message, "bad");
  }
  const topics = [...new Set(offsets.places.map((place) => place.topic))];
  const topic = select(topics.map((one) => [one, one]), { on: { change: stale } });
  const partitions = h("input", { placeholder: "all", pattern: "[0-9, ]*", class: "small", on: { input: stale } });
  const to = select(TARGETS, { on: { change: kind } });
  const value = h("input", { class: "small", on: { input: stale } });
  const valueField = field("Value", value);
  const result = h("div", { class: "result", role: "status" });
  const command = h("code", { class: "command" });
  const preview = button("Dry run", () => rehearse());
  const act = button("Reset", () => execute(), "risky");
  const { dialog } = openDialog(
    `Reset offsets of ${name}`,
    h("p", { class: "quiet" }, "The group continues from the new offsets when its members start again, or its suspension ends. A dry run shows them first."),
    h("div", { class: "fields" }, field("Topic", topic), field("Partitions", partitions), field("Reset to", to), valueField),
    result,
    command,
    h("div", { class: "buttons" }, button("Cancel", () => dialog.close()), preview, act),
  );

  function stale() {
    act.disabled = true;
    put(act, "Reset");
    result.replaceChildren();
    put(command, "");
  }

  function kind() {
    const isTime = to.value === "time_ms";
    valueField.hidden = ["earliest", "latest"].includes(to.value);
    value.type = isTime ? "datetime-local" : "text";
    value.step = "1";
    value.classList.toggle("small", !isTime);
    stale();
  }

  function order(execute) {
    const numbers = partitions.value.split(/[ ,]+/).filter(Boolean).map(Number);
    return { topic: topic.value, partitions: numbers.length > 0 ? numbers : null, to: target(to.value, value.value), execute };
  }

  async function run(executing) {
    const wanted = order(executing);
    put(command, cli.reset(name, wanted));
    const reset = await post(["groups", name, "reset"], wanted, askToken);
    result.replaceChildren(to.value === "offset" ? text.offset(value.value).note : "", steps(reset.steps));
    return reset.steps;
  }

  async function rehearse() {
    try {
      const planned = await run(false);
      const moved = planned.filter((step) => step.current !== step.new_offset || step.repeated_records > 0).length;
      act.disabled = moved === 0;
      put(act, moved === 0 ? "Nothing to reset" : `Reset ${text.plural(moved, "partition")}`);
    } catch (error) {
      result.replaceChildren(failed(error));
    }
  }

  async function execute() {
    act.disabled = true;
    try {
      const done = await run(true);
      dialog.close();
      toast(`Reset the offsets of ${name} in ${text.plural(done.length, "partition")} of ${topic.value}.`);
      app.refresh();
    } catch (error) {
      result.replaceChildren(failed(error));
    }
  }

  kind();
  if (topics.length === 0) result.replaceChildren(h("p", { class: "quiet" }, "The group has no committed offsets."));
  preview.disabled = topics.length === 0;
}

function target(kind, value) {
  if (kind === "earliest" || kind === "latest") return kind;
  if (value === "") throw new Error("enter a value to reset to");
  if (kind !== "time_ms" && !/^[+-]?\d+$/.test(value)) throw new Error(`"${value}" is not a whole number; write it without separators`);
  if (kind === "offset") return { offset: text.offset(value).value };
  return { [kind]: kind === "time_ms" ? new Date(value).getTime() : Number(value) };
}

function steps(all) {
  const rows = all.map((step) => {
    const counts = [step.skipped_records, step.repeated_records].map((records) => (step.is_estimate && records > 0 ? "about " : "") + text.count(records));
    const cells = [step.partition, step.current == null ? "–" : text.count(step.current), text.count(step.new_offset), ...counts, text.count(step.log_end - step.new_offset)];
    return h("tr", {}, cells.map((cell) => h("td", { class: "number" }, String(cell))));
  });
  const heads = ["Partition", "Current offset", "New offset", "Skipped", "Repeated", "New lag"].map((one) => h("th", { scope: "col", class: "number" }, one));
  return h("table", {}, h("caption", { class: "hidden-label" }, "Dry run of the reset"), h("thead", {}, h("tr", {}, heads)), h("tbody", {}, rows));
}
