// The nodes and shards of a deployment in upstream mode. It is a standby's only page.

import { children, h, text as put } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { badge, panel, tiles } from "../lib/parts.js";
import { table } from "../lib/table.js";
import { consoleUrl, knotWords, ownerOf, upstream, workText } from "../lib/upstream.js";

export function nodesView() {
  const isStandby = upstream.role === "standby";
  const about = h("p", { class: "about" });
  const [ownerWords, ownerLink] = [h("span"), h("span")];
  const notice = h("p", { class: "notice", role: "status", hidden: !isStandby }, "This node is a standby. ", ownerWords, " ", ownerLink);
  const knot = h("p", { class: "notice", role: "status", hidden: true });
  const sums = tiles(["This node", "This shard", "Nodes", "Shards"]);
  /** @param {number} id */
  const nodeName = (id) => (id === upstream.cluster?.node_id ? `${id} (this node)` : String(id));

  /** @type {import("../lib/table.js").Column<import("../lib/upstream.js").Shard>[]} */
  const shardColumns = [
    { title: "Shard", value: (row) => row.shard, show: (row) => String(row.shard) },
    { title: "Owner", value: (row) => row.owner, show: (row) => (row.owner == null ? "none" : nodeName(row.owner)) },
    { title: "Kafka address", show: (row) => row.kafka ?? "–", className: "mono wrap" },
    { title: "Console", draw: (cell, row) => drawLink(cell, row.http, ""), className: "mono wrap" },
  ];
  /** @type {typeof shardColumns} */
  const placedColumns = [
    ...shardColumns.slice(0, 2),
    { title: "Standby", value: (row) => row.standby ?? null, show: (row) => (row.standby == null ? "none" : nodeName(row.standby)) },
    { title: "Topics", value: (row) => row.topics ?? 0, show: (row) => text.count(row.topics ?? 0) },
    { title: "Groups", value: (row) => row.groups ?? 0, show: (row) => text.count(row.groups ?? 0) },
    { title: "Traffic", value: (row) => row.bytes_per_second ?? 0, show: (row) => `${text.bytes(row.bytes_per_second ?? 0)}/s` },
  ];
  const placedRows = table({ caption: "Shards and what is placed in them", key: (row) => row.shard, sort: [0, 1], columns: placedColumns });
  const shardRows = table({ caption: "Shards and their owners", key: (row) => row.shard, sort: [0, 1], columns: shardColumns });
  const shards = panel("Shards", { scroll: true, tall: true });

  /** @type {import("../lib/table.js").Column<import("../lib/upstream.js").Node>[]} */
  const nodeColumns = [
    { title: "Node", value: (row) => row.id, show: (row) => nodeName(row.id) },
    { title: "Owner of shards", value: (row) => row.shards.length, show: (row) => row.shards.join(", ") || (upstream.outage ? "none" : "none: a standby"), className: "wrap" },
    { title: "Kafka address", value: (row) => row.kafka, show: (row) => row.kafka, className: "mono wrap" },
    { title: "Console", draw: (cell, row) => drawLink(cell, row.http, "#/nodes"), className: "mono wrap" },
    { title: "Gets work", show: (row) => workText(row, upstream), className: "wrap" },
  ];
  const empty = "No node is known. Nodes find each other through Kafka.";
  const nodeRows = table({ caption: "Live nodes", key: (row) => row.id, sort: [2, 1], columns: nodeColumns, empty });
  const nodes = panel("Nodes", { scroll: true, tall: true });
  nodes.body.append(nodeRows.element);

  const role = h("span", { class: "badges" });
  const ready = isStandby ? badge("standby", "warn") : badge("owner", "good");
  const unready = badge("not ready", "bad");
  return {
    title: "Nodes",
    element: [h("div", { class: "heading" }, h("h1", {}, "Nodes"), role, about), notice, knot, sums.element, shards.element, nodes.element],
    update() {
      const { cluster, outage } = upstream;
      children(role, [outage ? unready : ready]);
      notice.hidden = !isStandby || outage != null;
      if (!cluster) return;
      put(about, `Deployment ${cluster.name}, in front of Kafka at ${cluster.upstream.join(", ")}`);
      const { words, address } = ownerOf(cluster);
      put(ownerWords, words);
      drawLink(ownerLink, address, location.hash);
      ownerLink.hidden = address == null;
      put(knot, cluster.knot ? knotWords(cluster.knot) : "");
      knot.hidden = !cluster.knot;
      const unowned = cluster.shards.filter((one) => one.owner == null).length;
      sums.set("This node", cluster.node_id);
      sums.set("This shard", cluster.shard);
      sums.set("Nodes", text.count(cluster.nodes.length));
      sums.set("Shards", text.count(cluster.shards.length), unowned > 0 ? `${text.count(unowned)} without an owner` : "");
      const isPlaced = cluster.shards.some((one) => one.topics != null);
      const hasPorts = !isPlaced && cluster.shards.length > 1;
      const rows = isPlaced ? placedRows : shardRows;
      children(shards.body, [rows.element]);
      shards.note(hasPorts ? "each has its own ports, groups and console" : "");
      nodes.note(hasPorts ? "with their ports for shard 0" : "");
      rows.update(cluster.shards);
      nodeRows.update(cluster.nodes);
    },
  };
}

/**
 * Fills an element with a link to the page `hash` of the console at `address`. A link that is still right keeps its focus.
 * @param {HTMLElement} element
 * @param {string | null} address
 * @param {string} hash
 */
function drawLink(element, address, hash) {
  if (element.textContent === (address ?? "–")) return;
  element.replaceChildren(address ? h("a", { href: consoleUrl(address, { protocol: location.protocol, hash }) }, address) : "–");
}
