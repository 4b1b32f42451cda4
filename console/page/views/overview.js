// Everything at one look: what comes in, what is done, what waits; groups and topics.

import { cli } from "../lib/cli.js";
import { children, h, keyed, text as put } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { badge, button, link, panel, spark, tiles } from "../lib/parts.js";
import { splitPartitions, splitText, suspension } from "../lib/status.js";
import { sorted, table } from "../lib/table.js";
import { upstream } from "../lib/upstream.js";
import { decisionList } from "./decisions.js";
import { createDialog } from "./topic_changes.js";

const DECISIONS = 12;

/** The most groups whose gain is written out above the tables. */
const GAINS = 3;

export function overview(app) {
  const sums = tiles(["In", "Out", "Unread", "Members", "Groups", "Topics", "Stored", "Disk free", "Transactions"]);
  const [cameIn, wentOut] = [spark(), spark()];
  sums.add("In", cameIn.element);
  sums.add("Out", wentOut.element);
  const warning = badge("rejecting records", "bad");
  const rejecting = h("dd", { role: "status" });
  sums.add("Disk free", rejecting);
  if (upstream.role) sums.hide(["Stored", "Disk free", "Transactions"]);

  /** The latest state of the page. */
  let shown = null;
  /** @param {"group" | "topic"} kind @param {string} none What an empty list says without a search. */
  const emptyText = (kind, none) => () => {
    if (shown.typed === "") return none;
    if (!shown.found && shown.overview[`${kind}s_left_out`] > 0) return "Searching…";
    return `No ${kind}${upstream.role ? " in use at this address" : ""} matches “${shown.typed}”.`;
  };
  const groups = panel("Groups", { command: cli.groups, scroll: true, tall: true });
  const groupTable = groupsTable(emptyText("group", upstream.role ? "No group has used this address yet." : "No groups yet."));
  groups.body.append(groupTable.element);
  const topics = panel("Topics", { command: cli.topics, actions: upstream.role ? [] : [button("Create topic…", createDialog, "small")], scroll: true, tall: true });
  const topicTable = topicsTable(emptyText("topic", upstream.role ? "Kafka's topics appear here once they are used. To open another, type its name in the search box." : "No topics yet."));
  topics.body.append(topicTable.element);
  const latest = panel("Latest decisions", { command: () => cli.decisions(null) });
  latest.body.className = "";
  const list = decisionList({ withGroup: true, max: DECISIONS });
  latest.body.append(list.element);

  const columns = h("div", { class: "columns wide" }, h("div", { class: "stack" }, groups.element), h("div", { class: "stack" }, topics.element));
  const missing = h("p", { class: "notice", role: "status", hidden: true });
  const gains = gainNotice();
  const inKafka = kafkaLinks();
  const element = [h("h1", { class: "hidden-label" }, "Overview"), missing, sums.element, gains.element, inKafka.element, columns, latest.element];

  return {
    title: "Overview",
    element,
    searches: true,
    update(state) {
      const all = state.overview;
      if (!all) return;
      shown = state;
      inKafka.show(state.typed);
      const { totals, missing_nodes: silent = [] } = all;
      missing.hidden = silent.length === 0;
      put(missing, missing.hidden ? "" : `Groups and topics are missing here: no response from node ${silent.join(", ")}.`);
      gains.show(all.gains ?? {});
      sums.set("In", text.rate(totals.in_rate));
      sums.set("Out", text.rate(totals.out_rate));
      cameIn.show(state.rates.map((one) => one.in));
      wentOut.show(state.rates.map((one) => one.out));
      // The group that takes longest decides. One without a drain time keeps up, or is not measured yet.
      const [slowest] = sorted(all.groups.filter((row) => known(row, true)), (row) => drainMs(row) ?? 1, -1);
      const drain = slowest ? text.drain(slowest) : "–";
      const isEndless = slowest && drainMs(slowest) === Number.MAX_VALUE;
      sums.set("Unread", text.short(totals.unread), isEndless ? `a group is ${drain}` : drain.replace("–", ""));
      const idle = all.groups.reduce((sum, group) => sum + (group.idle ?? 0), 0);
      sums.set("Members", text.count(totals.members), idle > 0 ? `${text.count(idle)} idle` : "");
      const shared = all.groups.filter((group) => splitPartitions(group) > 0).length;
      sums.set("Groups", text.count(totals.groups), shared > 0 ? `${text.count(shared)} split` : "");
      sums.set("Topics", text.count(totals.topics), text.plural(totals.partitions, "partition"));
      sums.set("Stored", text.bytes(totals.bytes));
      const { disk } = all;
      sums.set("Disk free", disk.free_bytes == null ? "–" : text.bytes(disk.free_bytes));
      children(rejecting, disk.rejecting_records ? [warning] : []);
      const oldest = all.oldest_transaction;
      const age = oldest ? `${text.duration(oldest.open_ms)}: ${oldest.transactional_id}` : "";
      sums.set("Transactions", `${text.count(all.open_transactions)} open`, age);
      // What the broker found beyond the first thousand, or what is here.
      const from = state.found ?? all;
      show(groupTable, groups, from.groups, (row) => row.group, from.groups_left_out, state.filter);
      show(topicTable, topics, from.topics, (row) => row.topic, from.topics_left_out, state.filter);
      list.update(state.decisions, app.now());
    },
  };
}

/** At a node, leads from a search to the topic or the group of that name in Kafka. */
function kafkaLinks() {
  const topic = h("a", {}, "the topic");
  const group = h("a", {}, "the group");
  const element = h("p", { class: "quiet", hidden: true }, "Kafka may have more than is in use here. Open ", topic, " or ", group, ".");
  return {
    element,
    show(name) {
      element.hidden = !upstream.role || name === "";
      if (element.hidden) return;
      put(topic, `the topic “${name}”`);
      put(group, `the group “${name}”`);
      topic.href = link.topic(name);
      group.href = link.group(name);
    },
  };
}

/** Names the lagging groups that would gain if they were enabled, the largest backlogs first. */
function gainNotice() {
  const rows = h("div");
  const rest = h("div");
  const element = h("div", { class: "notice", hidden: true }, rows, rest);
  const fill = keyed(rows, ([group]) => group, ([group]) => {
    const words = h("span");
    return {
      element: h("div", {}, h("a", { href: link.group(group) }, group), words),
      update: ([, gain]) => put(words, ` would gain from splitting: ${gain.text}.`),
    };
  });
  return {
    element,
    /** @param {Record<string, { records: number, text: string }>} gains By group. */
    show(gains) {
      const all = sorted(Object.entries(gains), ([, gain]) => gain.records, -1);
      element.hidden = all.length === 0;
      fill(all.slice(0, GAINS));
      const more = all.length > GAINS ? `So would ${text.plural(all.length - GAINS, "more group")}. ` : "";
      put(rest, `${more}No group is split until it is enabled, on its page or with “anabranch group enable”.`);
    },
  };
}

function show(grid, box, rows, name, leftOut, filter) {
  const wanted = filter === "" ? rows : rows.filter((row) => name(row).toLowerCase().includes(filter));
  grid.update(wanted);
  const notes = [text.count(wanted.length)];
  if (filter !== "") notes.push(`of ${text.count(rows.length)}`);
  if (leftOut > 0) notes.push(`and ${text.count(leftOut)} not shown: search for them`);
  box.note(notes.join(" "));
}

function groupsTable(empty) {
  return table({
    caption: "Groups with their lag",
    key: (row) => row.group,
    sort: [3, -1],
    empty,
    columns: [
      { title: "Group", value: (row) => row.group, show: (row) => row.group, href: (row) => link.group(row.group), hover: (row) => row.group, className: "name" },
      { title: "State", value: stateOf, show: (row) => `${stateOf(row)}${row.paused ? ", planner paused" : ""}`, className: "quiet" },
      { title: "Members", number: true, value: (row) => row.members, show: (row) => (row.idle ? `${text.count(row.members)} (${row.idle} idle)` : text.count(row.members)) },
      { title: "Lag", number: true, value: (row) => known(row, row.lag), show: (row) => text.count(known(row, row.lag)), hover: () => "records after the committed offsets" },
      { title: "Unread", number: true, value: (row) => known(row, row.unread), show: (row) => text.count(known(row, row.unread)), hover: () => "records that no member has processed; less than the lag in a split partition" },
      { title: "Out", number: true, value: (row) => row.out_rate, show: (row) => text.rate(row.out_rate) },
      { title: "Drain", number: true, value: drainMs, show: (row) => known(row, text.drain(row).replace("empty in ", "")) ?? "–" },
      { title: "Split", number: true, value: splitPartitions, show: splitText, hover: (row) => row.gain?.text ?? `partitions that are split; ${text.plural(row.moving_slots, "slot")} in transit` },
      { title: "Topics", value: (row) => row.topics.join(), show: (row) => row.topics.join(", "), hover: (row) => row.topics.join(", "), className: "name quiet" },
    ],
  });
}

/** Returns a figure of a group, or null where it is not known: a node does not follow the offsets of every group without members. */
function known(row, figure) {
  return upstream.role && row.members === 0 && row.partitions === 0 && row.kind !== "Share" ? null : figure;
}

function stateOf(row) {
  if (row.suspended) return suspension(row);
  if (row.stalled_ms) return `Stalled ${text.duration(row.stalled_ms)}`;
  return [row.state, row.deferring && "deferring", row.failing_records && "failing keys", row.braked_in_part && "braked in part"].filter(Boolean).join(", ");
}

/** Returns a group's drain time for sorting; null if it is not known. */
function drainMs(row) {
  if (row.unread === 0) return 0;
  return row.drain ? (row.drain.empty_in_ms ?? Number.MAX_VALUE) : null;
}

function topicsTable(empty) {
  return table({
    caption: "Topics with their size",
    key: (row) => row.topic,
    sort: [0, 1],
    empty,
    columns: [
      { title: "Topic", value: (row) => row.topic, show: (row) => row.topic, href: (row) => link.topic(row.topic), hover: (row) => row.topic, className: "name" },
      { title: "Mode", value: (row) => row.mode, show: (row) => row.mode, className: "quiet" },
      { title: "Partitions", number: true, value: (row) => row.partitions, show: (row) => text.count(row.partitions) },
      { title: "Records", number: true, value: (row) => row.records, show: (row) => text.short(row.records), hover: (row) => text.count(row.records) },
      { title: "Size", number: true, value: (row) => row.bytes, show: (row) => text.bytes(row.bytes) },
      { title: "In", number: true, value: (row) => row.in_rate, show: (row) => text.rate(row.in_rate) },
    ].filter((column) => !upstream.role || column.title !== "Size"),
  });
}
