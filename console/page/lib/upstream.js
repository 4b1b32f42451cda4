// Upstream mode: whether this broker is a node in front of Kafka, and what it knows of the other nodes.

/**
 * @typedef {{ id: number, kafka: string, http: string | null, shards: number[], hindrance?: string, reason?: string }} Node
 * @typedef {{ shard: number, owner: number | null, kafka: string | null, http: string | null, standby?: number, topics?: number,
 *   groups?: number, bytes_per_second?: number }} Shard The last four come with automatic placement.
 * @typedef {{ node: number, percent: number, topics: string[], groups: string[] }} Knot
 * @typedef {{ upstream: string[], name: string, node_id: number, shard: number, role: "owner" | "standby", nodes: Node[],
 *   shards: Shard[], knot?: Knot }} Cluster The response of `GET /api/v1/cluster`.
 */

/**
 * `role` is null on the embedded log; views are built again when it changes. `cluster` is null until it has been read.
 * `outage` is why the node is not ready.
 * @type {{ role: Cluster["role"] | null, cluster: Cluster | null, outage: string | null }}
 */
export const upstream = { role: null, cluster: null, outage: null };

/**
 * Returns the URL of the same page in the console at another `HOST:PORT`.
 * @param {string} address
 * @param {{ protocol: string, hash: string }} page
 */
export function consoleUrl(address, { protocol, hash }) {
  return `${protocol}//${address}/${hash}`;
}

/**
 * Returns what a standby says about the owner of its shard, and the address of the owner's console if there is one.
 * @param {Cluster} cluster
 * @returns {{ words: string, address: string | null }}
 */
export function ownerOf({ shard, shards, node_id }) {
  const { owner = null, http = null } = shards.find((one) => one.shard === shard) ?? {};
  if (owner == null) return { words: "The shard has no owner at the moment, so its consumers wait.", address: null };
  if (owner === node_id) return { words: "It is taking the shard over, for which it must reach Kafka.", address: null };
  return { words: http ? "The owner's console has the groups:" : `The owner, node ${owner}, has no HTTP port.`, address: http };
}

/**
 * Says whether a node gets work. A node that has no shard and is not ready has only old news of the others.
 * @param {Node} node
 * @param {typeof upstream} viewer The node that shows the page.
 */
export function workText({ id, reason }, { role, cluster, outage }) {
  if (reason) return `no: ${reason}`;
  if (!outage) return "yes";
  if (id === cluster?.node_id) return `no: ${outage}`;
  return role === "standby" ? "not known" : "yes";
}

/**
 * @typedef {{ state: string, split_partitions: number, repeated_records: number }} Custody The field `custody` of a group's health.
 */

/**
 * Returns whether a node, and not Kafka, coordinates a group.
 * @param {Custody} [custody]
 */
export function isHeld(custody) {
  return ["held", "merging", "returning"].includes(custody?.state ?? "");
}

/**
 * Says which groups keep the traffic from being spread.
 * @param {Knot} knot
 */
export function knotWords({ node, percent, topics, groups }) {
  /** @param {string[]} names */
  const list = (names) => names.slice(0, 10).join(", ") + (names.length > 10 ? ` and ${names.length - 10} more` : "");
  return `${percent} % of the traffic must stay at node ${node}. These groups need their topics at one node: ${list(groups)}. The topics are ${list(topics)}.`;
}
