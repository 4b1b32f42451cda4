// Builds the command line that shows or does the same as a panel.

/** Characters that would act on a terminal, or on the order in which a line is shown. */
const CONTROLS = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;

/** The broker that commands name: `bootstrap` is its Kafka listener, `admin` its HTTP port. Null until it is known. */
export const target = { bootstrap: null, admin: null };

/** Quotes a word of a shell command where that is needed. Control characters are escaped. */
export function word(text) {
  if (/^[A-Za-z0-9_.:/@%+,-][A-Za-z0-9_.:/=@%+,-]*$/.test(text)) return text;
  if (text.search(CONTROLS) < 0) return `'${text.replaceAll("'", "'\\''")}'`;
  const bytes = (one) => [...new TextEncoder().encode(one)].map((byte) => `\\x${byte.toString(16).padStart(2, "0")}`).join("");
  return `$'${text.replaceAll(/[\\']/g, "\\$&").replaceAll(CONTROLS, bytes)}'`;
}

/** Returns the `HOST:PORT` of a listener, preferably of one on `host`, the name under which the page was loaded. */
export function bootstrapOf(listeners, host) {
  const addresses = listeners.map((one) => one.advertised ?? one.address.replace(/^(0\.0\.0\.0|\[::\])(?=:\d+$)/, () => host));
  return addresses.find((address) => address.startsWith(`${host}:`)) ?? addresses[0] ?? null;
}

/**
 * Joins a command. An option is [flag, value]: true makes it a switch, null and false leave it out.
 * A name or value that starts with `-` is written so that it is not read as a flag.
 */
function line(command, names, options) {
  const flags = options.flatMap(([flag, value]) => {
    if (value == null || value === false) return [];
    if (value === true) return [flag];
    return String(value).startsWith("-") ? [`${flag}=${value}`] : [flag, String(value)];
  });
  const words = names.some((name) => name.startsWith("-")) ? [...flags, "--", ...names] : [...names, ...flags];
  return ["anabranch", command, ...words.map(word)].join(" ");
}

const kafka = (command, names = [], options = []) => line(command, names, [...options, ["-b", target.bootstrap]]);
const http = (command, names = [], options = []) => line(command, names, [...options, ["--admin", target.admin]]);
const both = (command, names, options = []) => http(command, names, [...options, ["-b", target.bootstrap]]);
const pairs = (flag, values) => Object.entries(values).map(([name, value]) => [flag, `${name}=${value}`]);
/** A limit that is null is removed, and one that is undefined stays. */
const limit = (value) => (value === null ? "none" : value);
/** The flags for the key, topic or partition of a brake. */
const part = ({ key, topic, partition, force }) => [["--key", key], ["--topic", partition == null ? topic : `${topic}:${partition}`], ["--force", force]];

export const cli = {
  cluster: () => kafka("cluster"),
  clusterConfig: () => kafka("cluster config"),
  groups: () => kafka("group list"),
  topics: () => kafka("topic list"),
  group: (group) => both("group describe", [group]),
  members: (group) => both("group describe", [group], [["--members", true]]),
  suspension: (group, verb, target = {}) => http(`group ${verb}`, [group], [...part(target), ["--for", target.for_ms == null ? null : `${target.for_ms / 60_000}m`]]),
  limit: (group, limits) => http("group limit", [group], [...part(limits), ["--records-per-second", limit(limits.records_per_second)], ["--slices-max", limit(limits.slices_max)]]),
  defer: (group, request) => http("group defer", [group], [["--keepers", request.keepers], ["--min-lag", request.min_lag], ["--cancel", request.cancel], ["--execute", true]]),
  explain: (group) => http("group explain", [group]),
  enable: (group, choice = {}) => kafka("group enable", [group], [["--order", choice.order], ["--order-by", choice.order_by || null], ["--keepers", choice.keepers], ["--slices-max", choice.slices_max], ["--accept", choice.accept?.join(",")]]),
  removeOrderingKey: (group) => kafka("group config", [group], [["--unset", "elastic.order.by"]]),
  release: (group, force) => both("group release", [group], [["--force", force]]),
  enableDryRun: (group) => both("group enable", [group], [["--dry-run", true]]),
  decisions: (group) => http("decisions", [], [["--group", group]]),
  history,
  split: (group, topic, partition, dry) => http("group split", [group, `${topic}:${partition}`], [["--dry-run", dry]]),
  merge: (group, topic, partition, dry) => http("group merge", [group, `${topic}:${partition}`], [["--dry-run", dry]]),
  reset: (group, order) => kafka("group reset", [group], [["--topic", scope(order)], resetTo(order.to), ["--execute", order.execute]]),
  resetKey: (group, { key, to }) => http("group reset", [group], [["--key", key], resetTo(to), ["--execute", true]]),
  skip: (group, { topic, partition, offset }) => http("group skip", [group, `${topic}:${partition}`, String(offset)]),
  record: ({ topic, partition, offset }) => kafka("consume", [topic], [["--partition", partition], ["--from", offset], ["--count", 1], ["--output", "json"]]),
  queues: (topic) => http("topic queues", [topic], [["--explain", true]]),
  topic: (topic) => both("topic describe", [topic]),
  create: (topic, { partitions, configs }) => kafka("topic create", [topic], [["--partitions", partitions], ...pairs("--config", configs)]),
  configure: (topic, changes) => kafka("topic alter", [topic], [...pairs("--set", changes.set ?? {}), ["--unset", changes.unset?.[0]]]),
  addPartitions: (topic, count) => kafka("topic alter", [topic], [["--partitions", count]]),
  deleteTopic: (topic) => kafka("topic delete", [topic]),
  consume,
};

function history(group, question) {
  const { topic, partition, offset, key, at_ms } = question;
  const place = partition == null ? topic : `${topic ?? "TOPIC"}:${partition}`;
  const options = [["--offset", offset], ["--key", key], ["--at", at_ms == null ? null : new Date(at_ms).toISOString()]];
  return http("group history", place == null ? [group] : [group, place], options);
}

/** The page also lists records of aborted and open transactions. */
function consume(topic, search, isLive = false) {
  const header = `${search.header_name ?? ""}${search.header_value == null ? "" : `=${search.header_value}`}`;
  const filters = [[search.exact_key ? "--key" : "--key-contains", search.key], ["--value-contains", search.value], ["--header", header || null]];
  const from = isLive ? "end" : start(search, filters.some(([, text]) => text != null));
  const extent = [["--partition", search.partition], ["--from", from], ["--until-end", !isLive], ["--isolation", "read_uncommitted"]];
  return kafka("consume", [topic], [...filters, ...extent, ["--output", "%p %o %k %h %s\\n"]]);
}

function start(search, isFiltered) {
  if (search.offset != null) return search.offset;
  if (search.time_ms != null) return `@${new Date(search.time_ms).toISOString()}`;
  return search.oldest_first || isFiltered ? "start" : -50;
}

function scope(order) {
  return order.partitions ? `${order.topic}:${order.partitions.join(",")}` : order.topic;
}

function resetTo(to) {
  if (typeof to === "string") return [`--to-${to}`, true];
  if ("offset" in to) return ["--to-offset", to.offset];
  if ("time_ms" in to) return ["--to-datetime", new Date(to.time_ms).toISOString()];
  return ["--shift-by", to.shift_by];
}
