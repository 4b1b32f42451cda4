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
  const changes = changesOf(decisions, topic, partition);
  let slots = bandOwners(first.partition, SLOTS);
  // The page's clock lags the broker's, so the first picture may already show a decision from before the second.
  const justAfter = changes.filter((one) => one.time_ms >= first.at && one.time_ms < (seen[1]?.at ?? Infinity));
  for (const move of justAfter.flatMap((one) => one.moves).reverse()) {
    if (move.from != null) give(slots, move, move.from);
  }
  const past = [];
  for (const decision of withReceivers(changes.filter((one) => one.time_ms < first.at)).reverse()) {
    // No decision records that a member left. Its slots are soon granted to others, unless all members left.
    const withLeavers = slots.every(isOwned) ? slots : slots.map((owner, slot) => (isOwned(owner) ? owner : decision.receivers[slot]));
    const afterwards = slots.some(isOwned) ? withLeavers : slots;
    slots = withLeavers;
    // What did not come about changed nothing.
    if (decision.result !== "undone") {
      const settled = decision.time_ms + (decision.handover_ms ?? 0);
      if (decision.result != null && settled < first.at) past.push({ at: settled, owners: bandsOf(afterwards) });
      for (const move of decision.moves) give(slots, move, move.from === move.to ? move.to : MOVING);
      past.push({ at: decision.time_ms, owners: bandsOf(slots) });
    }
    for (const move of decision.moves) give(slots, move, move.from);
    if (decision.time_ms < first.at - SPAN_MS) break;
  }
  past.push({ at: first.at - SPAN_MS, owners: bandsOf(slots), assumed: true });
  past.reverse();
  // Hand-overs may overlap: a picture never ends before it began.
  for (let i = 1; i < past.length; i++) past[i].at = Math.max(past[i].at, past[i - 1].at);
  return [...past, ...seen];
}

/** Returns the decisions that name slots of a partition, oldest first, each with only those moves. */
function changesOf(decisions, topic, partition) {
  const isOfPartition = (move) => move.topic === topic && move.partition === partition;
  const decided = decisions.filter((one) => one.outcome === "decided");
  const changes = decided.map((one) => ({ ...one, moves: (one.moves ?? []).filter(isOfPartition) }));
  return changes.filter((one) => one.moves.length > 0).sort((a, b) => a.seq - b.seq);
}

/** Adds `receivers` to each decision: the member that each slot was last given to, by it or by an earlier one. */
function withReceivers(changes) {
  const receivers = new Array(SLOTS).fill(null);
  return changes.map((decision) => {
    for (const move of decision.moves) give(receivers, move, decision.result === "undone" ? move.from : move.to);
    return { ...decision, receivers: [...receivers] };
  });
}

function give(slots, move, owner) {
  for (const [low, high] of move.slot_runs) slots.fill(owner, low, high + 1);
}

function isOwned(owner) {
  return owner != null && owner !== LOOSE;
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
