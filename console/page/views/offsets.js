// The committed offset, end offset and lag of a group in each partition, split or not.

import { get } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { h } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { link, panel } from "../lib/parts.js";
import { unread } from "../lib/slots.js";
import { table } from "../lib/table.js";
import { chip } from "./partitions.js";

/**
 * @typedef {{ topic: string, partition: number, committed: number, log_end: number, lag: number,
 *   shares?: { member: string }[] }} Row A partition of the group's description; without `shares`, one of its offsets.
 * @typedef {{ found?: { state: string, members: number, places: Row[] }, problem?: string }} Lookup Empty before the first response.
 */

/** The offsets are requested at most this often. */
const EVERY_MS = 900;

/** The most owners that a row names. */
const CHIPS_MAX = 6;

/** @param {Row} row */
const keyOf = (row) => `${row.topic}/${row.partition}`;

/**
 * Kafka's tools count no lag without a committed offset.
 * @param {Row} row
 */
const lagOf = (row) => (row.committed < 0 ? null : row.lag);

/** @param {Row} row */
const unreadOf = (row) => (row.shares ? unread(row) : row.lag);

/**
 * @param {string} group
 * @param {import("../lib/owners.js").Owners} owners
 * @param {() => void} loaded Called when other offsets have arrived.
 */
export function offsetsPanel(group, owners, loaded) {
  const box = panel("Offsets", { command: () => cli.group(group), scroll: true, tall: true });
  box.body.classList.add("short");
  /** @type {import("../lib/table.js").Column<Row>[]} */
  const columns = [
    { title: "Topic", value: (row) => row.topic, show: (row) => row.topic, href: (row) => link.topic(row.topic), hover: (row) => row.topic, className: "name" },
    { title: "Partition", number: true, value: (row) => row.partition, show: (row) => String(row.partition) },
    { title: "Committed offset", number: true, value: (row) => row.committed, show: (row) => (row.committed < 0 ? "none" : text.count(row.committed)) },
    { title: "End offset", number: true, value: (row) => row.log_end, show: (row) => text.count(row.log_end) },
    { title: "Lag", number: true, value: lagOf, show: (row) => text.count(lagOf(row)) },
    { title: "Unread", number: true, value: unreadOf, show: (row) => text.count(unreadOf(row)) },
    { title: "Owners", draw: drawOwners },
  ];
  const rows = table({ caption: "Offsets of the group", key: keyOf, columns, empty: "The group has no committed offsets." });
  box.body.append(rows.element);
  /** @type {Row[]} */
  let committed = [];
  let [isLoading, loadedAt, remark] = [false, -Infinity, ""];
  /** @type {Lookup} */
  let lookup = {};

  /**
   * @param {HTMLElement} cell
   * @param {Row} row
   */
  function drawOwners(cell, row) {
    const ids = [...new Set(row.shares?.map((share) => share.member))];
    if (cell.dataset.ids === ids.join()) return;
    cell.dataset.ids = ids.join();
    const rest = ids.length > CHIPS_MAX ? `+${ids.length - CHIPS_MAX}` : "";
    cell.replaceChildren(h("span", { class: "chips" }, ids.slice(0, CHIPS_MAX).map((id) => chip(id, owners)), ids.length === 0 ? "–" : rest));
  }

  async function load() {
    if (isLoading || performance.now() - loadedAt < EVERY_MS) return;
    isLoading = true;
    try {
      const found = await get(["groups", group, "offsets"]);
      committed = found.places;
      lookup = { found };
      remark = found.places_left_out > 0 ? `, and ${text.count(found.places_left_out)} not shown` : "";
    } catch (error) {
      const { message, status } = /** @type {Error & { status: number }} */ (error);
      remark = `; ${message}`;
      if (status === 404 || !lookup.found) lookup = { problem: message };
    }
    [isLoading, loadedAt] = [false, performance.now()];
    loaded();
  }

  return {
    element: box.element,
    /** Asks for the offsets of a group that the overview does not list, and returns the latest result. */
    lookUp() {
      load();
      return lookup;
    },
    /**
     * Shows the rows, and returns their sums.
     * @param {Row[]} described The partitions of the group's description. It lacks topics that no member subscribes to.
     * @param {number} count How many committed offsets the group has.
     */
    update(described, count) {
      if (count > described.filter((row) => row.committed >= 0).length) load();
      else [committed, remark] = [[], ""];
      const all = [...new Map([...committed, ...described].map((row) => [keyOf(row), row])).values()];
      all.sort((a, b) => a.topic.localeCompare(b.topic) || a.partition - b.partition);
      rows.update(all);
      box.note(`${text.plural(all.length, "partition")}${remark}`);
      return { lag: all.reduce((sum, row) => sum + (lagOf(row) ?? 0), 0), unread: all.reduce((sum, row) => sum + unreadOf(row), 0) };
    },
  };
}
