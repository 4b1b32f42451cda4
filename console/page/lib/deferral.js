// What the page of a group shows of its deferral. Pure.

import { count, plural } from "./format.js";

/**
 * @typedef {{ topic: string, partition: number, boundary: number | null, backlog: number, new_records: number, lag_max?: number }} DeferredPartition
 * @typedef {object} Deferral The response of `GET /api/v1/groups/GROUP/deferral`.
 * @property {string} phase
 * @property {number} keepers
 * @property {number} backlog
 * @property {number} new_records
 * @property {boolean} needs_keepers
 * @property {{ member: string, role: string }[]} members
 * @property {DeferredPartition[]} partitions
 * @property {string} summary
 * @property {string} roles
 * @property {string} warning
 * @property {string} [advice]
 * @property {string} [waits_for]
 * @property {string} [failure]
 */

/**
 * Returns whether a group has keepers for its new records, or is about to, so that those can be changed or cancelled.
 * @param {Deferral | undefined} deferral
 */
export function hasKeepers(deferral) {
  return ["starting", "assigning", "running"].includes(deferral?.phase ?? "");
}

/**
 * Returns the ids of a group's keepers, of any kind.
 * @param {{ deferral?: Deferral, apart?: { keepers: string[] }, keepers?: { members: string[] } } | null} health
 */
export function keeperIds(health) {
  if (health?.apart?.keepers.length) return health.apart.keepers;
  if (!health?.deferral) return health?.keepers?.members ?? [];
  return health.deferral.members.filter(({ role }) => role === "keeper").map(({ member }) => member);
}

/**
 * Returns the tiles of the two lags: each with its name, its value and the words below.
 * @param {Deferral} deferral
 */
export function lagTiles(deferral) {
  const keepers = keeperIds({ deferral }).length;
  const readers = keepers === 0 ? "no keeper" : plural(keepers, "keeper");
  return [
    ["New records", count(deferral.new_records), deferral.needs_keepers ? "falling behind" : readers],
    ["Backlog", count(deferral.backlog), "before the boundary"],
  ];
}

/**
 * Returns how a start has come out, by the latest status: `pending`, `done` or `failed`, with a sentence.
 * @param {string} group
 * @param {Deferral} deferral
 */
export function startResult(group, { phase, waits_for: awaited, failure }) {
  if (phase === "starting" || phase === "assigning") {
    return { state: "pending", text: awaited ? `Still waiting, since ${awaited}.` : "Waiting until the keepers have their slices…" };
  }
  if (failure) return { state: "failed", text: `Nothing was deferred: ${failure}.` };
  if (phase === "cancelled") return { state: "failed", text: "The deferral was cancelled meanwhile." };
  if (phase === "none") return { state: "failed", text: "The group does not defer: the start was interrupted, or the backlog is gone already." };
  return { state: "done", text: `${group} defers its backlog. That ends by itself.` };
}
