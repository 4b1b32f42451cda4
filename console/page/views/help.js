// What the picture means, and the keys.

import { h } from "../lib/dom.js";

const KEYS = [
  ["/", "search"],
  ["o", "overview"],
  ["d", "decisions"],
  ["b", "broker"],
  ["n", "nodes, in upstream mode"],
  ["t", "theme: system, light, dark"],
  ["?", "this help"],
  ["Esc", "close a dialog, clear the search"],
];

const WORDS = [
  ["Slots", "Every key of a partition hashes to one of 4,096 slots. The broker can split a partition's slots among the members of a group. Each key has one owner at a time."],
  ["Lag", "Records after the committed offset, as Kafka's tools count them."],
  ["Unread", "Records that no member has processed yet. In a split partition this is less than the lag."],
  ["Bars", "Unread records in a band of slots, in the colour of their owner, on a square-root scale. The line below shows the owner of empty bands too."],
  ["Stripes", "Slots in transit: their former owner must first commit the records that it was sent."],
  ["Keeper", "A member that reads only partitions without a backlog, quiet keys, or the new records of a deferral, so that those do not wait behind one. It may look idle."],
  ["History", "Who owned which slots. The time before this page was opened is derived from the decisions."],
  ["Circles", "Decisions: blue splits, green merges, violet assigns whole partitions, red was undone. Small empty circles are refusals."],
];

export function help() {
  const list = (rows, wrap) => h("dl", { class: "keys" }, rows.flatMap(([name, words]) => [h("dt", {}, wrap(name)), h("dd", {}, words)]));
  const close = h("button", { class: "action main", type: "submit" }, "Close");
  const form = h(
    "form",
    { method: "dialog" },
    h("h2", { id: "help-title" }, "Legend"),
    list(WORDS, (name) => h("b", {}, name)),
    h("h2", {}, "Keys"),
    list(KEYS, (name) => h("kbd", {}, name)),
    h("div", { class: "buttons" }, close),
  );
  const dialog = h("dialog", { "aria-labelledby": "help-title", on: { close: () => dialog.remove() } }, form);
  document.body.append(dialog);
  dialog.showModal();
}
