// One record: as a row that opens in the table of messages, and on a page of its own.

import { get } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { attribute, h, visible } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { indentJson } from "../lib/json.js";
import { recordLink } from "../lib/links.js";
import { badge, button, copy, field, link, panel, problemView, toast, wholeNumberInput, wholeNumberOf } from "../lib/parts.js";

/** @import { FoundRecord, Text } from "../lib/search.js" */

/** The characters of a key or value that a closed row holds. */
const PREVIEW = 300;

const NO_SEARCH = "A node does not search records. “Copy as CLI” gives a command that searches for TEXT with your own permissions in Kafka.";

/** @type {Record<string, string>} */
const TRANSACTIONS = {
  aborted: "Its transaction was aborted: read_committed consumers never get it.",
  unstable: "It is at or after the last stable offset: read_committed consumers do not get it yet.",
};

/**
 * Returns a record's rows as one element, and a function that takes the end of its transaction.
 * @param {string} topic
 * @param {FoundRecord} record
 */
export function recordRows(topic, record) {
  const name = `Details of partition ${record.partition}, offset ${record.offset}`;
  const toggle = h("button", { class: "toggle", type: "button", "aria-expanded": "false", "aria-label": name });
  const mark = h("span");
  const row = h(
    "tr",
    {},
    h("td", {}, toggle),
    h("td", { class: "quiet" }, text.stamp(record.time_ms)),
    h("td", { class: "number" }, String(record.partition)),
    h("td", { class: "number" }, h("a", { href: recordLink({ topic, ...record }) }, text.count(record.offset))),
    h("td", { class: "mono preview key" }, preview(record.key, "no key")),
    h("td", { class: "mono preview" }, mark, preview(record.value, "tombstone")),
  );
  const rows = h("tbody", {}, row);
  row.addEventListener("click", (event) => {
    if (event.target instanceof HTMLAnchorElement) return;
    // A drag that selects text is no request to open the row.
    if (event.target !== toggle && getSelection()?.isCollapsed === false) return;
    if (row.nextSibling) row.nextSibling.remove();
    else rows.append(h("tr", { class: "details" }, h("td"), h("td", { colspan: 5 }, details(record))));
    attribute(toggle, "aria-expanded", String(row.nextSibling != null));
  });
  /** @param {string | undefined} transaction */
  function setTransaction(transaction) {
    record.transaction = transaction;
    mark.replaceChildren(...(transaction ? [badge(transaction, "warn"), " "] : []));
    row.nextElementSibling?.lastElementChild?.replaceChildren(details(record));
  }

  setTransaction(record.transaction);
  return { element: rows, setTransaction };
}

/**
 * Returns an element that shows a record once it is read, or why it cannot be.
 * @param {string} topic
 * @param {string} partition
 * @param {string} offset A log offset or a slice offset, which a number could not hold.
 */
export function loadRecord(topic, partition, offset) {
  const element = h("div", {}, "Reading the record…");
  get(["topics", topic, "record"], { partition, offset }).then(
    (record) => element.replaceChildren(h("p", { class: "quiet" }, `Log offset ${record.offset} · ${text.stamp(record.time_ms)}`), details(record)),
    (error) => element.replaceChildren(h("p", { class: "problem", role: "alert" }, error.message)),
  );
  return element;
}

/**
 * Returns the page of a record.
 * @param {string} topic
 * @param {string} typedPartition
 * @param {string} typedOffset
 */
export function recordView(topic, typedPartition, typedOffset) {
  const partition = readNumber(typedPartition, text.INT32_MAX);
  const offset = readNumber(typedOffset, text.OFFSET_MAX);
  if (partition == null || offset == null) {
    const problem = partition == null ? `"${typedPartition}" is not a partition` : `"${typedOffset}" is not an offset`;
    return problemView(topic, `${problem}. The link to a record is #/topics/TOPIC/PARTITION/OFFSET.`);
  }
  const share = button("Copy link", () => copy(location.href, "Copied the link to this record."), "small");
  const neighbours = h("span", { class: "actions" });
  const box = panel("Record", { command: () => cli.record({ topic, partition, offset }), actions: [neighbours, share] });
  // The neighbours of a slice offset are those of its log offset.
  const logOffset = Number(BigInt(offset) % text.SLICE_OFFSET_MIN);
  /** @type {(words: string, to: number) => HTMLElement} */
  const step = (words, to) => h("a", { href: recordLink({ topic, partition: Number(partition), offset: to }) }, words);
  if (logOffset > 0) neighbours.append(step("Previous", logOffset - 1));
  neighbours.append(step("Next", logOffset + 1));
  box.body.append(loadRecord(topic, partition, offset));
  const heading = h("h1", {}, h("a", { href: link.topic(topic) }, topic), `-${partition}, offset ${offset}`);
  return { title: heading.textContent, element: [heading, box.element], update() {} };
}

/**
 * Returns the panel that leads to a topic's records at a node, which shows them one at a time.
 * @param {string} topic
 */
export function recordFinder(topic) {
  const partition = wholeNumberInput({ value: "0", required: true, class: "small" });
  const offset = wholeNumberInput({ max: text.OFFSET_MAX, placeholder: "newest" });

  /** @param {Event} event */
  async function open(event) {
    event.preventDefault();
    const number = wholeNumberOf(partition) ?? 0;
    const wanted = offset.value === "" ? await newest(number) : text.offset(offset.value).value;
    if (wanted != null && form.isConnected) location.hash = recordLink({ topic, partition: number, offset: wanted });
  }

  /** @param {number} number */
  async function newest(number) {
    const [found] = (await get(["topics", topic], { from: number, limit: 1 })).partitions;
    if (found && found.log_end > found.log_start) return found.log_end - 1;
    toast(found ? `${topic}-${number} has no records.` : `${topic} has no partition ${number}.`, "bad");
    return null;
  }

  const submit = h("button", { class: "action main", type: "submit" }, "Open record");
  const form = h("form", { class: "fields", on: { submit: open } }, field("Partition", partition), field("Offset", offset), submit);
  const box = panel("Records", { command: () => cli.consume(topic, { value: "TEXT" }) });
  box.body.append(form, h("p", { class: "quiet" }, NO_SEARCH));
  return box;
}

/**
 * Returns the digits of a number in a link, or null if it is none up to `max`.
 * @param {string} typed
 * @param {number | bigint} max
 */
function readNumber(typed, max) {
  const number = text.wholeNumber(typed);
  return number != null && number <= max ? String(number) : null;
}

/**
 * @param {Text | null} bytes
 * @param {string} absent
 */
function preview(bytes, absent) {
  if (!bytes || bytes.bytes === 0) return h("i", { class: "quiet" }, bytes ? "empty" : absent);
  if (bytes.decoded) {
    const { format, type_name: type, json } = bytes.decoded;
    return h("span", { title: type }, badge(type ? `${format} ${type.split(".").at(-1)}` : format), " ", json.slice(0, PREVIEW));
  }
  if (bytes.decode_error) return h("span", { title: bytes.decode_error }, badge("not decoded", "warn"), " ", bytes.text.slice(0, PREVIEW));
  return h("span", {}, bytes.hex ? [badge("hex"), " "] : [], bytes.text.slice(0, PREVIEW));
}

/** @param {FoundRecord} record */
function details(record) {
  const headers = record.headers.flatMap((header) => [h("dt", {}, header.name), h("dd", {}, whole(header.value, "null"))]);
  const all = record.headers.length + record.headers_left_out;
  const extent = record.headers_left_out > 0 ? `the first ${record.headers.length} of ${text.count(all)}; anabranch consume prints all` : "";
  return h(
    "div",
    { class: "record" },
    record.transaction ? h("p", {}, TRANSACTIONS[record.transaction]) : null,
    section("Key", record.key, `slot ${record.slot}`),
    section("Value", record.value),
    headers.length > 0 ? h("section", {}, h("header", {}, h("b", {}, "Headers"), h("span", { class: "quiet" }, extent)), h("dl", {}, headers)) : null,
  );
}

/**
 * @param {Text | null} bytes
 * @param {string} absent
 */
function whole(bytes, absent) {
  if (!bytes) return h("i", { class: "quiet" }, absent);
  return h("span", {}, bytes.hex ? [badge("hex"), " "] : [], bytes.text, bytes.cut ? "…" : null);
}

/**
 * Shows a key or value: JSON indented, with a switch to the text as it is stored.
 * @param {string} title
 * @param {Text | null} bytes
 * @param {string} [more]
 */
function section(title, bytes, more) {
  const decoded = bytes?.decoded;
  const isCut = (decoded ?? bytes)?.cut;
  const size = bytes && `${text.bytes(bytes.bytes)}${isCut ? ", of which the first 64 KiB are shown" : ""}`;
  const header = h("header", {}, h("b", {}, title), h("span", { class: "quiet" }, [size, more].filter(Boolean).join(" · ")));
  const content = h("pre", {}, whole(bytes, "null"));
  let pieces = bytes && !bytes.hex ? indentJson(bytes.text) : null;
  if (decoded) pieces = indentJson(decoded.json) ?? [{ kind: "plain", text: decoded.json }];
  if (pieces) {
    const indented = h("span");
    for (const one of pieces) indented.append(one.kind === "plain" ? visible(one.text) : h("span", { class: `json-${one.kind}` }, one.text));
    const raw = h("input", { type: "checkbox" });
    raw.addEventListener("change", () => content.replaceChildren(raw.checked ? whole(bytes, "null") : indented));
    content.replaceChildren(indented);
    header.append(badge(decoded ? `${decoded.format}, schema ${decoded.schema}` : "JSON"));
    if (decoded?.type_name) header.append(h("code", {}, decoded.type_name));
    header.append(h("label", {}, raw, "raw"));
  }
  if (bytes && !isCut) header.append(button(`Copy ${title.toLowerCase()}`, () => copy(decoded?.json ?? bytes.text, `Copied the ${title.toLowerCase()}.`), "small"));
  return h("section", {}, header, bytes?.decode_error ? h("p", { class: "problem" }, `Not decoded: ${bytes.decode_error}.`) : null, content);
}
