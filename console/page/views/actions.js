// Admin requests about a group. A split, merge or reset shows a dry run first.

import { ask, get, post } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { label, sentence } from "../lib/decisions.js";
import { askToken, dryRun, formDialog, prepared } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { say } from "../lib/names.js";
import { button, field, select, toast } from "../lib/parts.js";
import { fixedTable } from "../lib/table.js";
import { stillSuspended } from "./brakes.js";
import { targetFields } from "./resets.js";

/** Tells the planner to leave a group alone, or to go on. `brakes` are the group's, if it has any. */
export async function setPaused(app, group, paused, brakes) {
  try {
    const { suspended } = await post(["groups", group, paused ? "pause" : "resume"], {}, askToken);
    const done = paused ? `Paused the planner for ${group}.` : `Resumed the planner for ${group}.`;
    const rest = stillSuspended({ ...brakes, suspended });
    if (rest) toast(`${done} ${rest} Continue ends that.`);
    else toast(paused ? `${done} Its members keep consuming: Suspend stops them.` : done);
    app.refresh();
  } catch (error) {
    toast(error.message, "bad");
  }
}

/** Splits or merges a partition: what would be decided is shown first. */
export function orderDialog(app, name, verb, group, owners) {
  const places = group.partitions.map((one) => [JSON.stringify([one.topic, one.partition]), text.partitionOption(one.topic, one.partition)]);
  const place = select(places, { on: { input: () => dry.make() } });
  const dry = dryRun({
    request() {
      if (!place.value) throw new Error("The group has no partitions.");
      const [topic, partition] = JSON.parse(place.value);
      return { topic, partition };
    },
    ask: (request) => ask(["groups", name, verb], { ...request, dry_run: true }, askToken),
    show: (plan) => outcomes(plan.decisions, owners, verb),
  });
  formDialog({
    title: verb === "split" ? `Split a partition of ${name}` : `Merge the slices of a partition of ${name}`,
    content: [
      h("p", { class: "quiet" }, verb === "split" ? "Gives one more member a part of its unread records. A dry run is shown below." : "Gives all its slots to one member. A dry run is shown below."),
      field("Partition", place),
      dry.element,
    ],
    verb: verb === "split" ? "Split" : "Merge",
    ready: () => dry.shown()?.plan.decisions.some(isDecided) ?? false,
    command: () => cli[verb](name, dry.agreed().request.topic, dry.agreed().request.partition, false),
    async submit() {
      const { decisions } = await post(["groups", name, verb], dry.agreed().request, askToken);
      const decided = decisions.find(isDecided);
      if (!decided) throw new Error(decisions.map((one) => spoken(one, owners)).join("; ") || NOTHING_TO_DO[verb]);
      toast(spoken(decided, owners));
      app.refresh();
    },
  });
  dry.make();
}

function isDecided(decision) {
  return decision.outcome === "decided";
}

function spoken(one, owners) {
  return sentence(one, (id) => owners.name(id), owners.ids());
}

const NOTHING_TO_DO = {
  split: "Nothing to split: the group has no members, or each has a slice already.",
  merge: "Nothing to merge: this partition is not split.",
};

function outcomes(decisions, owners, verb) {
  const lines = decisions.map((one) => {
    const tone = one.outcome === "decided" ? "good" : "warn";
    const words = h("span", { title: one.text });
    say(words, spoken(one, owners), [one.group, ...owners.ids().map((id) => owners.name(id))]);
    return h("p", {}, h("span", { class: `badge ${tone}` }, label(one, text)), " ", words);
  });
  return lines.length > 0 ? lines : [h("p", { class: "quiet" }, NOTHING_TO_DO[verb])];
}

/** Sets committed offsets, after showing what that does. It also offers the topics in which the group has none. */
export async function resetDialog(app, name) {
  const offsets = await prepared(get(["groups", name, "offsets"]));
  if (!offsets) return;
  const committed = new Set(offsets.places.map((place) => place.topic));
  const topics = [...new Set([...committed, ...app.topics()])];
  const dry = dryRun({
    request: () => ({ topic: topic.value, partitions: text.partitions(partitions.value), to: to.target() }),
    ask: (request) => ask(["groups", name, "reset"], request, askToken),
    show: (plan) => [to.note(), steps(plan.steps)],
  });
  const topic = select(topics.map((one) => [one, committed.has(one) ? one : `${one} (no committed offset)`]));
  const partitions = h("input", { placeholder: "all", class: "small" });
  const to = targetFields();
  const preview = button("Dry run", () => dry.make());
  const moved = () => dry.shown()?.plan.steps.filter((step) => step.current !== step.new_offset || step.repeated_records > 0).length;
  formDialog({
    title: `Reset offsets of ${name}`,
    content: [
      h("p", { class: "quiet" }, "The group continues from the new offsets when its members start again, or its suspension ends. A dry run shows them first."),
      h("div", { class: "fields", on: { input: dry.discard } }, field("Topic", topic), field("Partitions", partitions), ...to.elements),
      topics.length === 0 ? h("p", { class: "quiet" }, "There are no topics.") : dry.element,
    ],
    buttons: [preview],
    verb: () => (moved() === 0 ? "Nothing to reset" : moved() ? `Reset ${text.plural(moved(), "partition")}` : "Reset"),
    confirmed: () => moved() > 0,
    command: () => cli.reset(name, { ...dry.agreed().request, execute: true }),
    async submit() {
      const { request, plan } = dry.agreed();
      // The end of the log, and the offset that a shift starts from, may have moved since the dry run.
      const shown = Object.fromEntries(plan.steps.map((step) => [step.partition, step.new_offset]));
      const numbers = plan.steps.map((step) => step.partition);
      await post(["groups", name, "reset"], { topic: request.topic, partitions: numbers, to: { offsets: shown }, execute: true }, askToken);
      toast(`Reset the offsets of ${name} in ${text.plural(moved(), "partition")} of ${request.topic}.`);
      app.refresh();
    },
  });

  preview.disabled = topics.length === 0;
}

function steps(all) {
  const rows = all.map((step) => {
    const counts = [step.skipped_records, step.repeated_records].map((records) => (step.is_estimate && records > 0 ? "about " : "") + text.count(records));
    return [String(step.partition), step.current == null ? "–" : text.count(step.current), text.count(step.new_offset), ...counts, text.count(step.log_end - step.new_offset)];
  });
  const titles = ["Partition", "Current offset", "New offset", "Skipped", "Repeated", "New lag"];
  return fixedTable("Dry run of the reset", Object.fromEntries(titles.map((title) => [title, "number"])), rows);
}
