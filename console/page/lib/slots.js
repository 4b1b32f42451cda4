// The slots of a partition as a picture: who has which, what is left in each band, and what is on its way. Pure.

export const SLOTS = 4096;

/** Slots on their way, and slots that nobody has, as owners of bands. */
export const MOVING = "\u0000moving";
export const LOOSE = "\u0000loose";

/** How many slots the runs have. */
export function size(runs) {
  return runs.reduce((sum, [first, last]) => sum + last - first + 1, 0);
}

/**
 * The owner of most slots of each band: the id of a member, MOVING, LOOSE, or null.
 * With `isProportional`, slots that lose in one band count in the next, so that each owner's bands add up to its slots.
 */
export function bandOwners(partition, bands, isProportional = false) {
  const width = SLOTS / bands;
  const votes = Array.from({ length: bands }, () => new Map());
  const vote = (runs, owner) => {
    for (const [first, last] of runs) {
      for (let band = Math.floor(first / width); band <= Math.floor(last / width) && band < bands; band++) {
        const from = Math.max(first, band * width);
        const to = Math.min(last + 1, (band + 1) * width);
        votes[band].set(owner, (votes[band].get(owner) ?? 0) + to - from);
      }
    }
  };
  for (const share of partition.shares) {
    // A slice with an end is worked off by its member and takes no new records: its slots may be others' by now.
    if (share.end == null) vote(share.slot_runs, share.member);
  }
  for (const transit of partition.transits) vote(transit.slot_runs, MOVING);
  // What waits for a member that is to get it is as good as on its way.
  for (const loose of partition.loose) vote(loose.slot_runs, loose.to == null ? LOOSE : MOVING);
  const carried = new Map();
  const owners = votes.map((of) => {
    let [owner, most] = [null, -Infinity];
    if (!isProportional) carried.clear();
    for (const [candidate, slots] of of) {
      carried.set(candidate, (carried.get(candidate) ?? 0) + slots);
      if (carried.get(candidate) > most) [owner, most] = [candidate, carried.get(candidate)];
    }
    if (owner != null) carried.set(owner, most - width);
    return owner;
  });
  // A member with a single hot slot may have most of the records, and must not vanish from the picture.
  for (const { member } of isProportional ? partition.shares : []) {
    if (owners.includes(member)) continue;
    const band = votes.findIndex((of, at) => of.has(member) && owners.indexOf(owners[at]) !== owners.lastIndexOf(owners[at]));
    if (band >= 0) owners[band] = member;
  }
  return owners;
}

/** Neighbouring bands of one owner as runs: {owner, from, to} with `to` not included. */
export function runsOf(owners) {
  const runs = [];
  owners.forEach((owner, band) => {
    const last = runs.at(-1);
    if (last && last.owner === owner) last.to = band + 1;
    else runs.push({ owner, from: band, to: band + 1 });
  });
  return runs;
}

/** Height of a bar, 0 to 1: by the square root, so that a hot key does not make all others vanish. */
export function height(unread, most) {
  return most <= 0 ? 0 : Math.sqrt(unread / most);
}

/** The unread records of each band as pairs of an owner and a count. A band's records need not be with the owner of most of its slots. */
export function stacks(partition) {
  const { unread = [], by_member: byMember = {} } = partition.bands ?? {};
  const all = unread.map(() => []);
  for (const [member, bands] of Object.entries(byMember)) {
    for (const [band, records] of bands) all[band].push([member, records]);
  }
  const unheld = bandOwners({ ...partition, shares: [] }, unread.length);
  all.forEach((stack, band) => {
    const rest = unread[band] - recordsOf(stack);
    // Estimates are rounded, which leaves a rest in bands whose slots are all held.
    if (rest > 0 && (unheld[band] != null || partition.shares.length === 0)) stack.push([unheld[band], rest]);
  });
  return all;
}

function recordsOf(stack) {
  return stack.reduce((sum, [, records]) => sum + records, 0);
}

/** One SVG path per owner with its part of each band's bar, in a box of `bands` x `tall`. */
export function barPaths(stacks, tall) {
  const most = Math.max(1, ...stacks.map(recordsOf));
  const paths = new Map();
  stacks.forEach((stack, band) => {
    const perRecord = Math.max(height(recordsOf(stack), most) * tall, 0.6) / recordsOf(stack);
    let bottom = tall;
    for (const [owner, records] of stack) {
      const high = round(records * perRecord);
      paths.set(owner, `${paths.get(owner) ?? ""}M${band} ${round(bottom)}v${-high}h1v${high}z`);
      bottom -= high;
    }
  });
  return paths;
}

function round(value) {
  return Math.round(value * 100) / 100;
}

/** What each member has of a partition, most unread first: {member, slots, unread, exact}. */
export function shares(partition) {
  const by = new Map();
  for (const share of partition.shares) {
    const of = by.get(share.member) ?? { member: share.member, slots: 0, unread: 0, handedOut: 0, exact: true };
    if (share.end == null) of.slots += share.slots;
    of.unread += share.remaining;
    of.handedOut += share.handed_out;
    of.exact &&= share.remaining_exact;
    by.set(share.member, of);
  }
  return [...by.values()].sort((a, b) => b.unread - a.unread || b.slots - a.slots);
}

/** All records of a partition that are not done. */
export function unread(partition) {
  return partition.unread ?? partition.lag;
}

/** The band with by far the most records: one key, as a rule. Null if nothing stands out. */
export function hottest(bands) {
  const all = bands.reduce((sum, records) => sum + records, 0);
  const most = Math.max(...bands);
  if (all < 1000 || bands.length < 16) return null;
  const share = most / all;
  return share > Math.max(0.05, 8 / bands.length) ? { band: bands.indexOf(most), share } : null;
}

/** How many members read the partition. */
export function readers(partition) {
  return new Set(partition.shares.map((share) => share.member)).size;
}

/** The picture in one sentence, for those who do not see it. */
export function sentence(partition, owners, text) {
  const name = `${partition.topic} partition ${partition.partition}`;
  const parts = shares(partition).map((of) => {
    return `${owners.name(of.member)} has ${text.plural(of.slots, "slot")} with ${text.count(of.unread)} unread`;
  });
  for (const transit of partition.transits) {
    const to = transit.to == null ? "" : ` to ${owners.name(transit.to)}`;
    parts.push(`${text.plural(transit.slots, "slot")} in transit from ${owners.name(transit.from)}${to}`);
  }
  for (const loose of partition.loose) {
    const where = loose.to == null ? "without an owner" : `in transit to ${owners.name(loose.to)}`;
    parts.push(`${text.plural(loose.slots, "slot")} ${where}`);
  }
  if (parts.length === 0) parts.push("no member reads it");
  return `${name}: ${text.count(unread(partition))} unread. ${parts.join("; ")}.`;
}
