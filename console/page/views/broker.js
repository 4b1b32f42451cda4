// The broker: its disk, listeners and settings.

import { get } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { attribute, h, text as put } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { panel, tiles } from "../lib/parts.js";
import { table } from "../lib/table.js";
import { upstream } from "../lib/upstream.js";
import { settingsPanel } from "./settings.js";

/**
 * @typedef {{ address: string, advertised: string | null, protocol: string, mechanisms: string[] }} Listener
 * @typedef {{ free_bytes: number | null, reserve_bytes: number, rejecting_records: boolean, stalled: boolean }} Disk
 * @typedef {{ version: string, cluster_id: string, node_id: number, uptime_ms: number, connections: number, acls: boolean,
 *   listeners: Listener[], data_dir: string, durability: string, disk_bytes: number | null, disk_free_min_bytes: number,
 *   disk: Disk }} Broker
 */

const EVERY_MS = 5000;

/** @type {Record<string, string>} */
const DURABILITY = {
  durable: "durable: records are synced to disk before they are acknowledged",
  relaxed: "relaxed: a power cut can lose acknowledged records",
};

/** @type {import("../lib/table.js").Column<Listener>[]} */
const LISTENER_COLUMNS = [
  { title: "Address", show: (row) => row.address, className: "mono" },
  { title: "Advertised as", show: (row) => row.advertised ?? "the address dialled", className: "wrap" },
  { title: "Protocol", show: (row) => row.protocol },
  { title: "SASL", show: (row) => row.mechanisms.join(", ") || "–", className: "quiet wrap" },
];

export function brokerView() {
  const about = h("p", { class: "about" });
  const problem = h("p", { class: "problem", role: "alert", hidden: true });
  const sums = tiles(["Version", "Uptime", "Connections", "ACLs", "Stored", "Disk free"]);
  const disk = panel("Disk");
  const listeners = panel("Listeners", { command: cli.cluster, scroll: true });
  const listenerRows = table({ caption: "Listeners", key: (row) => row.address, columns: LISTENER_COLUMNS });
  listeners.body.append(listenerRows.element);
  const settings = settingsPanel(cli.clusterConfig);
  const columns = h("div", { class: upstream.role ? "" : "columns even" }, h("div", { class: "stack" }, disk.element, listeners.element), settings.element);
  disk.element.hidden = settings.element.hidden = upstream.role != null;
  if (upstream.role) sums.hide(["Stored", "Disk free"]);

  async function load() {
    if (!upstream.role) get(["broker", "configs"]).then((found) => settings.update(found.configs), (error) => settings.fail(error.message));
    try {
      /** @type {Broker} */
      const broker = await get(["broker"]);
      put(about, `Node ${broker.node_id} of cluster ${broker.cluster_id}${upstream.role ? ". Kafka has its records and state; its disk is only a cache." : ""}`);
      sums.set("Version", broker.version);
      sums.set("Uptime", text.duration(broker.uptime_ms));
      sums.set("Connections", text.count(broker.connections), "of Kafka clients");
      sums.set("ACLs", broker.acls ? "on" : "off");
      sums.set("Disk free", text.bytes(broker.disk.free_bytes), broker.disk_bytes == null ? "" : `of ${text.bytes(broker.disk_bytes)}`);
      listenerRows.update(broker.listeners);
      // Only on a change, so that a selection survives.
      const facts = diskFacts(broker);
      if (disk.body.textContent !== facts.textContent) disk.body.replaceChildren(facts);
      problem.hidden = true;
    } catch (error) {
      put(problem, /** @type {Error} */ (error).message);
      problem.hidden = false;
    }
  }

  load();
  const timer = setInterval(load, EVERY_MS);
  return {
    title: "Broker",
    element: [h("div", { class: "heading" }, h("h1", {}, "Broker"), about), problem, sums.element, columns],
    /** @param {{ overview: { totals: { bytes: number, partitions: number } } | null }} state */
    update({ overview }) {
      if (overview) sums.set("Stored", text.bytes(overview.totals.bytes), `in ${text.plural(overview.totals.partitions, "partition")}`);
    },
    close: () => clearInterval(timer),
  };
}

/** @param {Broker} broker */
function diskFacts({ disk, disk_bytes, disk_free_min_bytes, data_dir, durability }) {
  let state = "accepting records";
  if (disk.rejecting_records) state = "rejecting records: shorten retention or add space";
  if (disk.stalled) state = "full: nothing can be written until space is freed";
  const used = disk_bytes == null || disk.free_bytes == null ? null : disk_bytes - disk.free_bytes;
  const meter = h("progress", { "aria-label": "Disk space in use", max: disk_bytes, value: used });
  const stateCell = h("span", {}, state);
  attribute(stateCell, "class", disk.rejecting_records || disk.stalled ? "problem" : null);
  const facts = [
    ["State", stateCell],
    ["File system", used == null ? "size unknown" : [meter, ` ${text.bytes(used)} of ${text.bytes(disk_bytes)} used`]],
    ["Minimum free", `${text.bytes(disk_free_min_bytes)}; with less, records are rejected (disk.free.min.bytes)`],
    ["Reserve", `${text.bytes(disk.reserve_bytes)}, held for deletions and offset commits on a full disk`],
    ["Data directory", h("code", {}, data_dir)],
    ["Durability", DURABILITY[durability] ?? durability],
  ];
  return h("dl", { class: "facts" }, facts.flatMap(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]));
}
