// What the page of a group shows of the keys and partitions that it has set apart. Pure.

import { count, plural } from "./format.js";

/**
 * @typedef {object} Apart The field `apart` of a group's health.
 * @property {number} quiet_records
 * @property {number} slowed_records
 * @property {number} [failing_records]
 * @property {number} suspended_records
 * @property {string[]} keepers
 * @property {{ state: string, records: number, key: import("./search.js").Text | null }[]} keys
 * @property {string[]} details Sentences that quote keys, so they are shown as plain text.
 * @property {string[]} warnings
 */

export const APART_TILES = ["Quiet", "Loud or limited", "Failing", "Suspended"];

/**
 * Returns the tiles of the lags: each with its name, its value and the words below. A lag that is set apart has a tile only
 * while it has records.
 * @param {Apart | undefined} apart
 * @returns {[string, string, string][]}
 */
export function apartTiles(apart) {
  if (!apart) return [];
  const [quiet, slowed, failing, suspended] = APART_TILES;
  /** @type {[string, string, string][]} */
  const tiles = [[quiet, count(apart.quiet_records), apart.keepers.length > 0 ? plural(apart.keepers.length, "keeper") : "without a brake"]];
  if (apart.slowed_records > 0) tiles.push([slowed, count(apart.slowed_records), "set apart"]);
  if (apart.failing_records) tiles.push([failing, count(apart.failing_records), "set aside"]);
  if (apart.suspended_records > 0) tiles.push([suspended, count(apart.suspended_records), "for no member"]);
  return tiles;
}
