// Who had which slots at which time, over the last minutes. What the page has seen is kept as it was; what lies before is
// worked out from the decisions, by taking back one after the other from the first picture on. Pure.

import { SLOTS, bandOwners, LOOSE, MOVING, runsOf } from "./slots.js";

/** How far back it goes, milliseconds. */
export const SPAN_MS = 10 * 60_000;

/** Bands of the history: coarser than the picture, there are many times it. */
export const BANDS = 128;

/** Pictures that are kept; one a second fills the span. */
const KEPT_MAX = 700;

/** What was seen of one partition: [{at, owners}], oldest first. Only changes are kept. */
export class Seen {
  #pictures = [];

  note(at, partition) {
    const owners = bandOwners(partition, BANDS, true);
    const last = this.#pictures.at(-1);
    if (last && same(last.owners, owners)) return;
    // The past is worked out from the slots of the first picture.
    this.#pictures.push(last ? { at, owners } : { at, owners, partition });
    const edge = at - SPAN_MS;
    // One stays from before the edge: it holds up to the next.
    while (this.#pictures.length > KEPT_MAX || (this.#pictures.length > 1 && this.#pictures[1].at < edge)) {
      this.#pictures.shift();
    }
  }

  get pictures() {
    return this.#pictures;
  }
}

function same(a, b) {
  return a.length === b.length && a.every((owner, band) => owner === b[band]);
}

/** Reduces the owners of all slots to bands, as many for each owner as its part of the slots. */
function bandsOf(slotOwners) {
  const bands = [];
  let sum = 0;
  for (const [owner, part] of tally(slotOwners)) {
    sum += part;
    while (bands.length < Math.round(sum * BANDS)) bands.push(owner);
  }
  return bands;
}

/**
 * The whole history of a partition: what was seen, and before it what follows from the decisions.
 * Returns [{at, owners}], oldest first; each holds until the next. The oldest is `assumed`: since when it was so is not known.
 */
export function history(seen, decisions, topic, partition) {
  const first = seen[0];
  if (!first?.partition) return [...seen];
  const past = [];
  const slots = bandOwners(first.partition, SLOTS);
  const give = (move, owner) => move.slot_runs.forEach(([low, high]) => slots.fill(owner, low, high + 1));
  const earlier = decisions.filter((one) => one.outcome === "decided" && one.time_ms < first.at);
  for (const decision of earlier.sort((a, b) => b.seq - a.seq)) {
    const moves = (decision.moves ?? []).filter((move) => {
      return move.topic === topic && move.partition === partition && move.from !== move.to;
    });
    if (moves.length === 0) continue;
    // What did not come about changed nothing.
    if (decision.result !== "undone") {
      const settled = decision.time_ms + (decision.handover_ms ?? 0);
      if (settled < first.at) past.push({ at: settled, owners: bandsOf(slots) });
      for (const move of moves) give(move, MOVING);
      past.push({ at: decision.time_ms, owners: bandsOf(slots) });
    }
    for (const move of moves) give(move, move.from);
    if (decision.time_ms < first.at - SPAN_MS) break;
  }
  past.push({ at: first.at - SPAN_MS, owners: bandsOf(slots), assumed: true });
  past.reverse();
  // Hand-overs may overlap: a picture never ends before it began.
  for (let i = 1; i < past.length; i++) past[i].at = Math.max(past[i].at, past[i - 1].at);
  return [...past, ...seen];
}

/** The picture that held at a time. */
export function at(pictures, time) {
  let found = pictures[0] ?? null;
  for (const picture of pictures) {
    if (picture.at > time) break;
    found = picture;
  }
  return found;
}

/** The owners with their shares from top to bottom: in the order of their marks, what moves and what nobody has last. */
export function streams(owners, mark) {
  const place = ([owner]) => (owner === MOVING ? 1e6 : owner == null || owner === LOOSE ? 2e6 : mark(owner));
  return tally(owners).sort((a, b) => place(a) - place(b));
}

/** How many bands each owner has, most first: [[owner, share]]. */
export function tally(owners) {
  const by = new Map();
  for (const { owner, from, to } of runsOf(owners)) by.set(owner, (by.get(owner) ?? 0) + (to - from) / owners.length);
  return [...by].sort((a, b) => b[1] - a[1]);
}
