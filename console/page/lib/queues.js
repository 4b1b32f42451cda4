// A topic in queue mode in words: which queues are written and read, what changes next, and what waits for whom. Pure.

/** What a queue is to clients now: `written`, `going` (read only, on its way out), `coming` (read only, on its way in) or `resting`. */
export function use(queues, queue) {
  if (queue < queues.write) return "written";
  if (queue >= queues.read) return "resting";
  return queues.phase === "reading-ahead" ? "coming" : "going";
}

/** The use of a queue in words. */
export const USES = {
  written: "written and read",
  coming: "assigned; written soon",
  going: "no longer written; removed once it is read",
  resting: "not in use",
};

/** "queue 3", "queues 3 to 5". */
export function range(from, upto) {
  return upto - from === 1 ? `queue ${from}` : `queues ${from} to ${upto - 1}`;
}

/** How things stand, as sentences. `passed_ms` is how long ago the broker said so. */
export function sentences(queues, passed_ms, text) {
  const { write, read, goal, phase, next_in_ms, fewer_for_ms } = queues;
  const due = next_in_ms == null ? "" : ` in ${text.duration(Math.max(0, next_in_ms - passed_ms))}`;
  const said = [];
  if (phase === "idle") said.push(fewer_for_ms == null ? "No change is in progress." : fewer(queues, passed_ms, text));
  if (phase === "reading-ahead") {
    said.push(`Consumers are assigned ${range(write, read)}; producers write to ${read - write === 1 ? "it" : "them"}${due || " soon"}.`);
  }
  if (phase === "draining" || phase === "postponed") {
    const many = read - write > 1;
    const when = phase === "draining" ? `${due || " soon"} if every group has read ${many ? "them" : "it"}` : ` when every group has read ${many ? "them" : "it"}`;
    said.push(`Producers no longer write to ${range(write, read)}; ${many ? "they are" : "it is"} removed${when}.`);
    if (phase === "postponed" && due) said.push(`The broker checks again${due}.`);
    if (fewer_for_ms != null) said.push(fewer(queues, passed_ms, text));
  }
  if (goal !== write) said.push(`The target is ${text.plural(goal, "queue")}.`);
  if (queues.wish != null) said.push(`An operator has set the queue count to ${text.count(queues.wish)}.`);
  return said;
}

function fewer({ fewer_for_ms, settings }, passed_ms, text) {
  const so_far = text.duration(fewer_for_ms + passed_ms);
  return `There have been fewer consumers than queues for ${so_far}; queues are removed after ${text.duration(settings.shrink_grace_ms)}.`;
}

/** Queues that are worth a column: all that are read, and further ones that some group has not read; of those at most `most`. */
export function columns(queues, most) {
  const further = new Set();
  for (const group of queues.groups) {
    for (const one of group.unread_in) if (one.queue >= queues.read) further.add(one.queue);
  }
  const inUse = Array.from({ length: queues.read }, (_, queue) => queue);
  return [...inUse, ...[...further].sort((a, b) => a - b)].slice(0, most);
}

/** What a group has not read of each of these queues. */
export function unreadIn(group, columns) {
  const by = new Map(group.unread_in.map((one) => [one.queue, one.records]));
  return columns.map((queue) => by.get(queue) ?? 0);
}

/** What a group has not read of the queues that are to go; `null` if none is to. */
export function toGo(queues, group) {
  const going = group.unread_in.filter((one) => use(queues, one.queue) === "going");
  if (use(queues, queues.read - 1) !== "going") return null;
  return going.reduce((sum, one) => sum + one.records, 0);
}
