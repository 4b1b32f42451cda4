// The settings of a topic or of the broker, as a table with a filter.

import { children, h } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { button, panel } from "../lib/parts.js";
import { table } from "../lib/table.js";

/** @typedef {{ name: string, value: string | null, source: string, doc: string }} Config */

/** @type {Record<string, string>} */
const SOURCES = { topic: "this topic", broker: "stored for this broker", cluster: "stored for the cluster", file: "startup" };

/**
 * @param {() => string} command
 * @param {(name: string) => void} [edit] Opens the dialog for a setting; without it, the table is read-only.
 */
export function settingsPanel(command, edit) {
  const filter = h("input", { type: "search", placeholder: "Filter", "aria-label": "Filter settings", class: "filter" });
  const all = h("input", { type: "checkbox" });
  const change = edit ? button("Change…", () => edit("retention.ms"), "small") : null;
  const box = panel("Settings", { command, scroll: true, tall: true, actions: [filter, h("label", {}, all, "defaults"), change] });
  /** @type {import("../lib/table.js").Column<Config>[]} */
  const columns = [
    { title: "Name", value: (row) => row.name, draw: (cell, row) => name(cell, row, edit), className: "mono name", hover: (row) => row.doc },
    { title: "Value", value: (row) => row.value, show: text.setting, className: "mono name", hover: (row) => row.value },
    { title: "Source", value: (row) => row.source, show: (row) => SOURCES[row.source] ?? row.source, className: "quiet" },
  ];
  const empty = "No setting matches. Tick “defaults” or use the filter to see settings that are at their default.";
  const rows = table({ caption: "Settings", key: (row) => row.name, sort: [0, 1], columns, empty });
  box.body.append(rows.element);
  /** @type {Config[]} */
  let configs = [];

  function draw() {
    const wanted = filter.value.trim().toLowerCase();
    const shown = configs.filter((one) => (wanted === "" ? all.checked || one.source !== "default" : one.name.includes(wanted)));
    rows.update(shown);
    box.note(`${text.count(shown.length)} of ${text.count(configs.length)}`);
  }

  filter.addEventListener("input", draw);
  all.addEventListener("change", draw);
  return {
    element: box.element,
    /** @param {Config[]} news */
    update(news) {
      configs = news;
      if (change) change.hidden = false;
      children(box.body, [rows.element]);
      draw();
    },
    /** @param {string} message */
    fail(message) {
      if (change) change.hidden = true;
      box.body.replaceChildren(h("p", { class: "empty" }, message));
    },
  };
}

/**
 * @param {HTMLElement} cell
 * @param {Config} row
 * @param {((name: string) => void) | undefined} edit
 */
function name(cell, row, edit) {
  if (!cell.hasChildNodes()) cell.append(edit ? button(row.name, () => edit(row.name), "link") : h("span", {}, row.name));
}
