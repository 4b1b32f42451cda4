// One topic: partitions and sizes, who reads it, configurations, and its messages.

import { get } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { h, text as put } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { badge, button, link, panel, tiles } from "../lib/parts.js";
import { table } from "../lib/table.js";
import { upstream } from "../lib/upstream.js";
import { messagesPanel } from "./messages.js";
import { queuesPanels } from "./queues.js";
import { recordFinder } from "./record.js";
import { settingsPanel } from "./settings.js";
import { deleteDialog, partitionsDialog, settingDialog } from "./topic_changes.js";

const EVERY_MS = 5000;

const IN_KAFKA = "Kafka has this topic's size and other settings. Read or change them with the anabranch CLI or a Kafka tool, so that Kafka's rights apply.";

export function topicView(app, name, query) {
  const isInKafka = upstream.role != null;
  const badges = h("span", { class: "badges" });
  const sums = tiles(["Partitions", "Records", "Size", "In", "Groups", "Created"]);
  if (isInKafka) sums.hide(["Size", "Created"]);
  const partitions = panel("Partitions", { command: () => cli.topic(name), scroll: true, tall: true });
  let biggest = 1;
  const partitionRows = table({
    caption: "Partitions of the topic",
    key: (row) => row.partition,
    columns: [
      { title: "Partition", number: true, value: (row) => row.partition, show: (row) => String(row.partition) },
      { title: "Start offset", number: true, value: (row) => row.log_start, show: (row) => text.count(row.log_start) },
      { title: "End offset", number: true, value: (row) => row.log_end, show: (row) => text.count(row.log_end) },
      { title: "Records", number: true, value: (row) => row.log_end - row.log_start, show: (row) => text.count(row.log_end - row.log_start) },
      { title: "Size", number: true, value: (row) => row.bytes, show: (row) => text.bytes(row.bytes) },
      { title: "", label: "Relative size", draw: (cell, row) => meter(cell, row.bytes / biggest) },
      { title: "Newest", value: (row) => row.newest_ms, show: (row) => text.stamp(row.newest_ms), className: "quiet" },
    ].filter((column) => !isInKafka || !["Size", "", "Newest"].includes(column.title)),
  });
  partitions.body.append(partitionRows.element);
  const readers = panel("Groups", { command: cli.groups, scroll: true });
  const readerRows = table({
    caption: "Groups that read the topic",
    key: (row) => row.group,
    sort: [1, -1],
    empty: () => `No group${isInKafka ? " that uses this address" : ""}${topic.has_hidden_groups ? " that you may see" : ""} has committed offsets in this topic.`,
    columns: [
      { title: "Group", value: (row) => row.group, show: (row) => row.group, href: (row) => link.group(row.group), hover: (row) => row.group, className: "name" },
      { title: "Lag", number: true, value: (row) => row.lag, show: (row) => text.count(row.lag) },
      { title: "Partitions", number: true, value: (row) => row.partitions, show: (row) => text.count(row.partitions) },
    ],
  });
  readers.body.append(readerRows.element);
  const configs = settingsPanel(() => cli.topic(name), isInKafka ? undefined : (setting) => settingDialog(name, topic.configs, setting, load));
  const messages = messagesPanel(name, load, query);
  const elsewhere = recordFinder(name);
  const grow = button("Add partitions…", () => partitionsDialog(name, topic.partition_count, load));
  const actions = h("div", { class: "actions" }, grow, button("Delete…", () => deleteDialog(topic)));
  const queues = queuesPanels(name);
  const problem = h("p", { class: "problem", role: "alert", hidden: true });
  const heading = h("div", { class: "heading" }, h("h1", {}, name), badges, isInKafka ? h("p", { class: "about" }, IN_KAFKA) : actions);
  const columns = h("div", { class: "columns" }, h("div", { class: "stack" }, partitions.element), h("div", { class: "stack" }, readers.element, configs.element));
  const parts = [badges, actions, sums.element, columns, messages.element, elsewhere.element];
  for (const part of parts) part.hidden = true;
  let topic = null;
  let inQueues = null;
  let loadedAt = 0;
  /** The latest decision about its queues that is known. */
  let decided = 0;
  let isClosed = false;

  async function load() {
    try {
      topic = await get(["topics", name]);
      inQueues = topic.mode === "queues" ? await get(["topics", name, "queues"]).catch(() => null) : null;
      if (isClosed) return;
      loadedAt = app.now();
      problem.hidden = true;
      for (const part of parts) part.hidden = false;
      if (!isInKafka) messages.show(topic);
      draw();
    } catch (error) {
      problem.hidden = false;
      put(problem, error.message);
      if (error.status !== 404) return;
      for (const part of parts) part.hidden = true;
      queues.hide();
      messages.close();
    }
  }

  function draw() {
    if (!topic) return;
    biggest = Math.max(1, ...topic.partitions.map((one) => one.bytes));
    partitionRows.update(topic.partitions);
    partitions.note(topic.partitions_left_out > 0 ? `and ${text.count(topic.partitions_left_out)} more` : "");
    readerRows.update(topic.readers);
    readers.note(topic.has_hidden_groups ? "others need Describe on the group" : "");
    if (topic.configs.length === 0) configs.fail("Settings need DescribeConfigs on the topic.");
    else configs.update(topic.configs.filter((one) => !isInKafka || one.name.startsWith("elastic.")));
    badges.replaceChildren(badge(`elastic.mode=${topic.mode}`, topic.mode === "off" ? "" : "accent"));
    sums.set("Partitions", text.count(topic.partition_count), inQueues ? `${text.count(inQueues.write)} written, ${text.count(inQueues.read)} read` : "");
    if (inQueues) queues.show(inQueues, loadedAt);
    else queues.hide();
    sums.set("Records", text.short(topic.records));
    sums.set("Size", text.bytes(topic.bytes));
    sums.set("Groups", text.count(topic.readers.length + topic.readers_left_out), topic.has_hidden_groups ? "that you may see" : isInKafka ? "that use this address" : "");
    sums.set("Created", text.ago(topic.created_ms, app.now()), text.stamp(topic.created_ms).slice(0, 19));
  }

  load();
  const timer = setInterval(load, EVERY_MS);
  return {
    title: name,
    element: [heading, problem, sums.element, queues.element, (isInKafka ? elsewhere : messages).element, columns],
    update(state) {
      const row = state.overview?.topics.find((one) => one.topic === name);
      sums.set("In", text.rate(row?.in_rate));
      queues.update(app.now());
      const latest = state.decisions.findLast((one) => one.topic === name && one.partition < 0)?.seq ?? 0;
      if (latest > decided) {
        decided = latest;
        load();
      }
    },
    close() {
      isClosed = true;
      clearInterval(timer);
      messages.close();
    },
  };
}

function meter(cell, share) {
  if (cell.childElementCount === 0) cell.append(h("span", { class: "meter", "aria-hidden": "true" }, h("i")));
  cell.firstChild.firstChild.style.width = `${Math.round(share * 100)}%`;
}
