// Whether a group is split, why not, and what splitting would gain, in words.

/**
 * @typedef {object} Elastic The field `elastic` of a group in the HTTP API.
 * @property {string} mode
 * @property {string} order
 * @property {boolean} eligible
 * @property {string | null} reason
 * @property {boolean} paused
 * @property {string} [never_split]
 * @property {{ text: string }} [gain]
 */

/**
 * Returns a group's badge: its words and its tone.
 * @param {Elastic} elastic
 */
export function statusBadge(elastic) {
  if (elastic.never_split) return ["marked: not split", "warn"];
  if (elastic.paused) return ["planner paused", "warn"];
  return elastic.eligible ? [`elastic: ${elastic.mode}`, "accent"] : ["not split", ""];
}

/**
 * Returns the badge that says whether a group is enabled: its words and its tone.
 * @param {string} order The `elastic.order` in force.
 */
export function orderBadge(order) {
  return order === "partition" ? ["not enabled", ""] : [`enabled: order ${order}`, "accent"];
}

/**
 * Returns a group's cell in the column Split of the overview.
 * @param {{ members: number, divided: number, partitions: number, order?: string, gain?: { text: string } }} row
 */
export function splitText(row) {
  if (splitPartitions(row) > 0) return `${row.divided} of ${row.partitions}`;
  if (row.gain) return "would gain";
  return row.order && row.order !== "partition" ? "enabled" : "–";
}

/**
 * Returns the sentences under a group's heading; empty if the group may be split.
 * @param {{ group: string, elastic: Elastic, partitions?: { form: string }[] }} group
 */
export function statusText({ group, elastic, partitions = [] }) {
  const { reason, never_split: mark, gain } = elastic;
  const sentences = [];
  const state = partitions.some((one) => one.form === "divided") ? "Not split any further" : "Not split";
  if (reason && !(mark && reason.includes(mark))) sentences.push(`${state}: ${reason}.`);
  if (mark) sentences.push(`The broker has marked it as not to be split: ${mark}. Resume splits, or "anabranch group resume ${group}", clears the mark.`);
  if (gain) sentences.push(`What splitting would gain now: ${gain.text}.`);
  return sentences.join(" ");
}

/**
 * Returns the state of a suspended group, or null for any other. It is not suspended while a member still works.
 * @param {{ suspended?: boolean, stopping?: boolean }} row
 */
export function suspension({ suspended, stopping }) {
  if (!suspended) return null;
  return stopping ? "Suspending" : "Suspended";
}

/**
 * Returns how many partitions of a group in the overview are split. A group without members only keeps their offsets.
 * @param {{ members: number, divided: number }} row
 */
export function splitPartitions(row) {
  return row.members > 0 ? row.divided : 0;
}

/**
 * Returns whether resuming the group would change anything.
 * @param {Elastic} elastic
 */
export function canResume(elastic) {
  return elastic.paused || Boolean(elastic.never_split);
}
