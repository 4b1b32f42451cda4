// What each member of a group has to do, and how long that will take. Pure.

import { count, plural } from "./format.js";
import { SLOTS } from "./slots.js";

/** The most slices that a member's row names one by one. */
const NAMED_SLICES_MAX = 2;

/** By member: {unread, handedOut, slots, partitions, slices, exact}. `slices` has the partitions that it owns in part. */
export function loads(group) {
  const by = new Map(group.members.map((member) => [member.member, nothing()]));
  for (const partition of group.partitions) {
    for (const share of partition.shares) {
      const load = by.get(share.member) ?? nothing();
      by.set(share.member, load);
      load.unread += share.remaining;
      load.handedOut += share.handed_out;
      load.exact &&= share.remaining_exact;
      if (share.end == null) {
        load.partitions += 1;
        load.slots += share.slots;
        if (share.slots < SLOTS) load.slices.push({ name: `${partition.topic}-${partition.partition}`, slots: share.slots });
      }
    }
  }
  return by;
}

/** Returns the load of a member without partitions. */
export function nothing() {
  return { unread: 0, handedOut: 0, slots: 0, partitions: 0, slices: [], exact: true };
}

/** Describes what a member owns: "1 partition, 24% of orders-0". */
export function ownedWords(load) {
  const whole = load.partitions - load.slices.length;
  const slices = load.slices.filter((slice) => slice.slots > 0);
  const parts = whole > 0 ? [plural(whole, "partition")] : [];
  if (slices.length > NAMED_SLICES_MAX) parts.push(`slices of ${count(slices.length)} ${whole > 0 ? "more" : "partitions"}`);
  else parts.push(...slices.map(sliceWords));
  return parts.join(", ") || "nothing";
}

function sliceWords({ name, slots }) {
  const percent = (100 * slots) / SLOTS;
  const size = percent < 1 ? plural(slots, "slot") : `${Math.min(99, Math.round(percent))}%`;
  return `${size} of ${name}`;
}

/**
 * When the slowest of these members is done, milliseconds; null if that cannot be told, Infinity if never.
 */
export function drainMs(members, loads) {
  let longest = 0;
  for (const member of members) {
    const unread = loads.get(member.member)?.unread ?? 0;
    if (unread === 0) continue;
    if (member.rate == null) return null;
    longest = Math.max(longest, member.rate < 0.05 ? Infinity : (unread / member.rate) * 1000);
  }
  return longest;
}

/** The same in words. */
export function drainWords(ms, text) {
  if (ms === 0) return "empty";
  if (ms == null) return "–";
  return ms === Infinity ? "stalled" : text.duration(ms);
}
