// The partitions and members of a share group.

import { cli } from "../lib/cli.js";
import { h } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { panel } from "../lib/parts.js";
import { table } from "../lib/table.js";

/**
 * @typedef {"start_offset" | "lag" | "locked" | "retrying" | "parking" | "given_up"} Count
 * @typedef {{ topic: string, partition: number } & Record<Count, number>} Partition
 * @typedef {{ member: string, client_id: string, host: string, locked: number }} Member
 * @typedef {{ keeps_key_order: boolean, members: Member[], partitions: Partition[], partitions_left_out: number }} ShareGroup
 */

/** @param {Partition} row */
function nameOf(row) {
  return `${row.topic}-${row.partition}`;
}

/**
 * @param {string} title
 * @param {Count} field
 * @returns {import("../lib/table.js").Column<Partition>}
 */
function count(title, field) {
  return { title, number: true, value: (row) => row[field], show: (row) => text.count(row[field]) };
}

/** @param {string} name */
export function shareGroupPanels(name) {
  const partitionRows = table({
    caption: "Partitions of the share group",
    key: nameOf,
    empty: "No member has fetched yet.",
    columns: [
      { title: "Partition", value: nameOf, show: nameOf, hover: nameOf, className: "name" },
      count("Start offset", "start_offset"),
      count("Lag", "lag"),
      count("Locked", "locked"),
      count("Retrying", "retrying"),
      count("Awaiting a letter", "parking"),
      count("Given up", "given_up"),
    ],
  });
  const memberRows = table({
    caption: "Members of the share group",
    key: (/** @type {Member} */ row) => row.member,
    empty: "No members.",
    columns: [
      { title: "Member", value: (row) => row.client_id, show: (row) => row.client_id, className: "name" },
      { title: "Locked", number: true, value: (row) => row.locked, show: (row) => text.count(row.locked) },
      { title: "Id", value: (row) => row.member, show: (row) => row.member, className: "quiet" },
      { title: "Host", value: (row) => row.host, show: (row) => row.host.replace(/^\//, ""), className: "quiet" },
    ],
  });
  const partitions = panel("Unfinished records", { command: () => cli.group(name), scroll: true });
  const members = panel("Who holds them", { command: () => cli.members(name), scroll: true });
  partitions.body.append(partitionRows.element);
  members.body.append(memberRows.element);
  const element = h("div", { class: "stack", hidden: true }, partitions.element, members.element);
  return {
    element,
    /** @param {ShareGroup | undefined} group Hides the panels if it is missing. */
    show(group) {
      element.hidden = !group;
      if (!group) return;
      const more = group.partitions_left_out > 0 ? `; ${text.count(group.partitions_left_out)} more partitions have less lag` : "";
      partitions.note(`${group.keeps_key_order ? "in key order" : "in no order"}${more}`);
      partitionRows.update(group.partitions);
      memberRows.update(group.members);
    },
  };
}
