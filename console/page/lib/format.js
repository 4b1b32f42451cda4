// Numbers, sizes and times as people read them. Pure: what depends on the clock is handed over.

const NONE = "–";
const whole = new Intl.NumberFormat("en-US");

/** 1234567 -> "1,234,567". */
export function count(value) {
  return value == null ? NONE : whole.format(Math.round(value));
}

/** Short for tight places: 48210 -> "48.2k". Exact below 10,000. */
export function short(value) {
  if (value == null) return NONE;
  if (Math.abs(value) < 10_000) return count(value);
  for (const [unit, size] of [["T", 1e12], ["G", 1e9], ["M", 1e6], ["k", 1e3]]) {
    // What would be rounded up to a thousand of a unit is one of the next.
    if (Math.abs(value) >= size * 0.9995) return `${digits(value / size)}${unit}`;
  }
  return count(value);
}

/** Three digits that count. */
function digits(value) {
  const size = Math.abs(value);
  if (size >= 99.95) return value.toFixed(0);
  return size >= 9.995 ? value.toFixed(1) : value.toFixed(2);
}

/** Records per second. */
export function rate(value) {
  if (value == null) return NONE;
  if (value === 0) return "0/s";
  return value < 10 ? `${value.toFixed(1)}/s` : `${short(Math.round(value))}/s`;
}

export function bytes(value) {
  if (value == null) return NONE;
  if (value < 1024) return `${count(value)} B`;
  let [size, unit] = [value, 0];
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  while (size >= 1023.5 && unit < units.length - 1) [size, unit] = [size / 1024, unit + 1];
  return `${digits(size)} ${units[unit]}`;
}

/** A length of time: "0.4 s", "38 s", "12 min", "3.5 h", "9 d". */
export function duration(ms) {
  if (ms == null) return NONE;
  const seconds = ms / 1000;
  if (seconds < 9.95) return `${seconds.toFixed(1)} s`;
  if (seconds < 99.5) return `${seconds.toFixed(0)} s`;
  if (seconds < 99.5 * 60) return `${(seconds / 60).toFixed(0)} min`;
  if (seconds < 48 * 3600) return `${(seconds / 3600).toFixed(1)} h`;
  return `${(seconds / 86_400).toFixed(0)} d`;
}

/**
 * The broker's drain time of a group in words.
 * @param {{ unread: number, suspended_records?: number, failing_records?: number, stalled_ms?: number, suspended?: boolean, stopping?: boolean, drain?: { empty_in_ms: number | null } }} group
 */
export function drain(group) {
  if (group.unread === 0) return "empty";
  if (group.suspended) return group.stopping ? "suspending" : "suspended";
  if (group.stalled_ms) return "stalled";
  const leftOut = Object.entries({ suspended: group.suspended_records, failing: group.failing_records }).filter(([, records]) => records);
  if (!group.drain) return leftOut.map(([state, records]) => `${count(records)} ${state}`).join(", ") || NONE;
  if (group.drain.empty_in_ms == null) return "not catching up";
  return `empty in ${duration(group.drain.empty_in_ms)}${leftOut.length > 0 ? `, but for the ${leftOut.map(([state]) => state).join(" and ")}` : ""}`;
}

/** The time of day, with seconds. */
export function clock(ms) {
  const at = new Date(ms);
  const two = (n) => String(n).padStart(2, "0");
  return `${two(at.getHours())}:${two(at.getMinutes())}:${two(at.getSeconds())}`;
}

/** Date and time to the millisecond, of a record. */
export function stamp(ms) {
  if (ms == null || ms < 0) return NONE;
  const at = new Date(ms);
  if (Number.isNaN(at.getTime())) return String(ms);
  const two = (n) => String(n).padStart(2, "0");
  const day = `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())}`;
  return `${day} ${clock(ms)}.${String(at.getMilliseconds()).padStart(3, "0")}`;
}

/** How long ago, roughly; "now" within a second. */
export function ago(ms, now) {
  const passed = now - ms;
  return passed < 1000 ? "now" : `${duration(passed)} ago`;
}

/** The value of a setting, followed by a readable form of a long time or a large size. */
export function setting({ name, value }) {
  if (value == null) return NONE;
  const number = /^\d{4,15}$/.test(value) ? Number(value) : 0;
  if (name.endsWith(".ms") && number >= 60_000) return `${value} (${duration(number)})`;
  return name.endsWith(".bytes") && number >= 1024 ? `${value} (${bytes(number)})` : value;
}

/** Names a partition in a list to choose from. The number comes first, since a narrow list cuts the end off. */
export function partitionOption(topic, partition) {
  return `${partition} of ${topic}`;
}

/** "1 member", "2 members". */
export function plural(n, one, many = `${one}s`) {
  return `${count(n)} ${n === 1 ? one : many}`;
}

const UUID = "[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}";

/** Ids of members in a text without what was added to the client's name to make them unique. */
export function withoutUuids(words) {
  return words.replaceAll(new RegExp(`(\\S)-${UUID}\\b`, "g"), "$1");
}

/**
 * Shortens the ids of members in a text to their clients' names. Members with the same name keep the ends of their ids.
 * @param {string} words
 */
export function withShortIds(words) {
  const pattern = new RegExp(`([^\\s(]+)-${UUID}\\b`, "g");
  const found = [...words.matchAll(pattern)];
  return words.replaceAll(pattern, (id, client) => {
    const isShared = found.some(([otherId, otherClient]) => otherClient === client && otherId !== id);
    return isShared ? `${client}..${id.slice(-6)}` : client;
  });
}

/** What tells an id from others in little room: the client's name, if it begins with one. */
export function brief(whole, length = 18) {
  const id = withoutUuids(whole);
  if (id.length <= length) return id;
  return `${id.slice(0, length - 7)}…${id.slice(-6)}`;
}

/**
 * Reads a whole number as it is typed or as `count` prints it: 5131 or 5,131. Returns null for anything else, such as 2,5.
 * @param {string} typed
 * @returns {bigint | null}
 */
export function wholeNumber(typed) {
  const found = /^\s*(\d+|[1-9]\d{0,2}(?:,\d{3})+)\s*$/.exec(typed);
  return found && BigInt(found[1].replaceAll(",", ""));
}

/** The highest number of a partition, and the highest offset. */
export const INT32_MAX = 2 ** 31 - 1;
export const OFFSET_MAX = 2n ** 63n - 1n;

/** The lowest slice offset. The remainder of a division by it is the log offset. */
export const SLICE_OFFSET_MIN = 1n << 46n;

/**
 * Reads an offset that was typed; throws if it is none. A double cannot hold every slice offset, so a large slice id is
 * replaced by 1.
 * @param {string} typed
 * @returns {{ value: number, note: string }} The number for the API, and how a slice offset is understood.
 */
export function offset(typed) {
  const first = SLICE_OFFSET_MIN;
  const exact = wholeNumber(typed);
  if (exact == null || exact > OFFSET_MAX) throw new Error(`"${typed}" is not an offset; enter a whole number such as 5131`);
  if (exact < first) return { value: Number(exact), note: "" };
  const value = Number.isSafeInteger(Number(exact)) ? exact : first + (exact % first);
  return { value: Number(value), note: `A slice offset: its log offset is ${whole.format(exact % first)}.` };
}

/** The most partitions that one range names. */
const RANGE_MAX = 100_000;

/**
 * Reads a list of partitions such as `0-3, 7`; throws if it is none. Returns null for an empty text.
 * @param {string} typed
 */
export function partitions(typed) {
  const items = typed.replaceAll(/\s*[-–]\s*/g, "-").split(/[\s,]+/).filter(Boolean);
  const numbers = items.flatMap((item) => {
    const [, first, last = first] = /^(0|[1-9]\d{0,8})(?:-(0|[1-9]\d{0,8}))?$/.exec(item) ?? [];
    const length = last - first + 1;
    if (!(length >= 1 && length <= RANGE_MAX)) throw new Error(`"${item}" is not a partition or a range; enter a list such as 0-3, 7`);
    return Array.from({ length }, (_, n) => Number(first) + n);
  });
  if (numbers.length === 0 && typed.trim() !== "") throw new Error(`"${typed}" names no partition; leave the field empty for all`);
  return numbers.length > 0 ? [...new Set(numbers)] : null;
}
