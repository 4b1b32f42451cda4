// The records of a topic: a search over all partitions with progress, and a live tail.

import { ask } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { attribute, h, text as put } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { searchLink } from "../lib/links.js";
import { splitPair } from "../lib/pairs.js";
import { button, copy, field, panel, select, wholeNumberInput, wholeNumberOf } from "../lib/parts.js";
import { Search, spans } from "../lib/search.js";
import { recordRows } from "./record.js";
import { produceDialog } from "./topic_changes.js";

const STARTS = [["newest", "Newest"], ["oldest", "Oldest"], ["offset", "Offset"], ["time_ms", "Time"]];

/** The records that a search finds before it waits for "Load more". */
const PAGE = 50;

/** The most that the API returns of a key or value. */
const BYTES = 65_536;

/** A live tail asks this often, takes this many records each time, and keeps this many rows. */
const TAIL = { everyMs: 1000, step: 100, rows: 500 };

export function messagesPanel(topic, changed, query) {
  const form = searchForm(() => start(), query);
  const find = (body) => ask(["topics", topic, "search"], body);
  /** The rows that are marked unstable, each with its record's partition and offset. */
  let unstable = [];
  const share = button("Copy link", () => copy(location.href, "Copied the link to this search."), "small");
  const live = h("input", { type: "checkbox", on: { change: () => (live.checked ? start() : stop()) } });
  const send = button("Send a record…", () => produceDialog(topic, partitions, sent), "small");
  const box = panel("Messages", { command: () => cli.consume(topic, request, live.checked), actions: [h("label", {}, live, "Live tail"), send, share] });
  const status = h("span", { role: "status", tabindex: -1 });
  const progress = h("progress", { "aria-label": "Search progress", hidden: true });
  const halt = button("Stop", () => stop(), "small");
  const more = button("Load more", () => run(loadPage), "small");
  const heads = ["", "Time", "Partition", "Offset", "Key", "Value"].map((title) => {
    const words = title || h("span", { class: "hidden-label" }, "Details");
    return h("th", { scope: "col", class: ["Partition", "Offset"].includes(title) ? "number" : null }, words);
  });
  const grid = h("table", { class: "messages", hidden: true }, h("caption", { class: "hidden-label" }, "Messages"), h("thead", {}, h("tr", {}, heads)));
  const bar = h("div", { class: "search-status" }, status, progress, halt, more);
  box.body.className = "";
  box.body.append(h("div", { class: "body" }, form.element, bar), h("div", { class: "scroll short" }, grid));
  let [request, search, partitions, topicId] = [{}, null, 0, null];
  /** Aborts the work in progress; null if there is none. */
  let running = null;
  let isClosed = false;

  function rowsOf(record) {
    const rows = recordRows(topic, record);
    if (record.transaction === "unstable") unstable.push({ partition: record.partition, offset: record.offset, ...rows });
    return rows.element;
  }

  /** Reads the oldest unstable records again, and marks those whose transactions have ended. */
  async function settle(signal) {
    unstable = unstable.filter((row) => row.element.isConnected);
    if (unstable.length === 0) return;
    const again = new Search(find, { ...request, oldest_first: true, bytes: 1 }).over(spans(unstable));
    for (const record of await again.step(TAIL.rows, signal)) {
      const at = unstable.findIndex((row) => row.partition === record.partition && row.offset === record.offset);
      if (at >= 0 && record.transaction !== "unstable") unstable.splice(at, 1)[0].setTransaction(record.transaction);
    }
  }

  /** Runs `work` instead of what is running. */
  async function run(work) {
    running?.abort();
    const mine = (running = new AbortController());
    try {
      await work(mine.signal);
      if (mine.signal.aborted) return;
      running = null;
      showProgress();
    } catch (error) {
      if (mine.signal.aborted) return;
      running = null;
      live.checked = false;
      show(error.message, true);
    }
  }

  function start() {
    form.setLive(live.checked);
    if (!form.element.reportValidity()) {
      live.checked = false;
      stop();
      return show(form.problem(), true);
    }
    request = form.request();
    history.replaceState(null, "", searchLink(topic, form.fields()));
    search = new Search(find, { ...request, bytes: BYTES });
    for (const rows of [...grid.tBodies]) rows.remove();
    unstable = [];
    run(live.checked ? follow : loadPage);
  }

  function stop() {
    if (!running) return showProgress();
    running.abort();
    running = null;
    showProgress();
  }

  function sent() {
    // A search would write its link into the address of the page that is open by now.
    if (isClosed) return;
    changed();
    if (!live.checked) start();
  }

  async function loadPage(signal) {
    showProgress();
    await search.page(PAGE, signal, (records) => {
      grid.append(...records.map(rowsOf));
      showProgress();
    });
  }

  /** Shows the newest records that one step finds, and then those that arrive. */
  async function follow(signal) {
    const first = search;
    // The rows will have gaps, so there is nothing for "Load more" to continue.
    search = null;
    show("Live tail: starting…");
    grid.append(...(await first.step(PAGE, signal)).map(rowsOf));
    let [tail, skipped, problem] = [first.tail, 0, null];
    while (!signal.aborted) {
      const gaps = skipped > 0 ? ` Records arrive faster than they are shown: ${text.plural(skipped, "offset")} skipped.` : "";
      show(problem ? `Live tail: ${problem}; retrying.` : `Live tail: ${text.plural(grid.tBodies.length, "record")}, newest first.${gaps}`, problem != null);
      await new Promise((resolve) => setTimeout(resolve, TAIL.everyMs));
      signal.throwIfAborted();
      const added = request.partition == null ? Math.max(0, partitions - tail.length) : 0;
      const next = first.over([...tail, ...Array.from({ length: added }, (_, n) => ({ partition: tail.length + n, start: 0 }))]);
      try {
        const found = [];
        await next.page(TAIL.step, signal, (records) => found.push(...records));
        grid.tHead.after(...found.map(rowsOf));
        while (grid.tBodies.length > TAIL.rows) grid.lastChild.remove();
        [tail, skipped, problem] = [next.tail, skipped + next.total - next.searched, null];
        await settle(signal);
      } catch (error) {
        // A broker that restarts comes back.
        if (error.status !== 0 && error.status !== 503) throw error;
        problem = error.message;
      }
    }
  }

  function showProgress() {
    const found = text.plural(grid.tBodies.length, "record");
    if (!search) return show(`Live tail stopped: ${found}, newest first.`);
    const order = request.oldest_first ? "oldest first" : "newest first";
    const where = request.partition == null ? text.plural(partitions, "partition") : `partition ${request.partition}`;
    const extent = search.isComplete ? `all ${text.count(search.total)}` : `${text.count(search.searched)} of ${text.count(search.total)}`;
    const searched = search.total > 0 ? ` Searched ${extent} offsets in ${where}.` : "";
    const unreadable = search.hasUnreadable ? " Batches that cannot be decoded were skipped." : "";
    const undecoded = search.decodeError && ` Some records were searched only as bytes: ${search.decodeError}.`;
    attribute(progress, "value", search.total > 0 ? search.searched / search.total : null);
    show(`${running ? `Searching: ${found} so far` : `${found}, ${order}`}.${searched}${unreadable}${undecoded}`);
  }

  function show(words, isProblem = false) {
    put(status, words);
    attribute(status, "class", isProblem ? "problem" : "quiet");
    form.setLive(live.checked);
    grid.hidden = grid.tBodies.length === 0;
    const hasFocus = bar.contains(document.activeElement);
    progress.hidden = halt.hidden = !running || !search;
    more.hidden = Boolean(running) || !search || search.isComplete;
    // A button that is hidden would lose the focus to the top of the page.
    if (hasFocus) [halt, more, status].find((one) => !one.hidden).focus({ preventScroll: true });
  }

  return {
    element: box.element,
    /** Takes the topic's description. The first one starts a search, and so does that of a topic that was created again. */
    show(now) {
      isClosed = false;
      partitions = now.partition_count;
      if (topicId === now.id) return;
      topicId = now.id;
      start();
    },
    close() {
      isClosed = true;
      running?.abort();
    },
  };
}

function searchForm(submit, query) {
  const key = h("input", { maxlength: 1024 });
  const exact = h("input", { type: "checkbox" });
  const value = h("input", { maxlength: 1024, class: "wide" });
  const header = h("input", { placeholder: "name or name=text" });
  const partition = wholeNumberInput({ placeholder: "all", class: "small", value: query.get("partition") });
  const from = select(STARTS, { on: { change: () => showStart() } });
  const offset = wholeNumberInput({ max: text.OFFSET_MAX, required: true, class: "small", value: query.get("offset"), on: { input: () => showStart() } });
  const note = h("span", { class: "quiet" });
  const time = h("input", { type: "datetime-local", step: 1, required: true });
  const [offsetField, timeField] = [field("First offset", offset), field("First time", time)];
  const element = h(
    "form",
    { class: "fields", on: { submit: (event) => { event.preventDefault(); submit(); } } },
    field("Key contains", key), h("label", { class: "check" }, exact, "whole key"), field("Value contains", value), field("Header", header),
    field("Partition", partition), field("Start at", from), offsetField, note, timeField,
    h("button", { class: "action main", type: "submit" }, "Search"),
  );

  function showStart() {
    offsetField.hidden = offset.disabled = from.value !== "offset";
    put(note, offset.disabled || !offset.validity.valid ? "" : text.offset(offset.value).note);
    note.hidden = note.textContent === "";
    timeField.hidden = time.disabled = from.value !== "time_ms";
  }

  const linked = Object.entries({ key, value, header, partition, offset });
  for (const [name, input] of linked) input.value = query.get(name) ?? "";
  exact.checked = query.has("exact");
  from.value = query.has("offset") ? "offset" : query.has("time") ? "time_ms" : query.has("oldest") ? "oldest" : "newest";
  // A link has the time in UTC, so that it means the same in every time zone.
  const linkedMs = Date.parse(query.get("time"));
  if (linkedMs >= 0) time.value = text.stamp(linkedMs).slice(0, 19).replace(" ", "T");
  const linkedTime = time.value;
  // The field has no time zone, so it cannot tell the two halves of a repeated hour apart.
  const timeMs = () => (time.value === linkedTime ? linkedMs : new Date(time.value).getTime());
  showStart();
  return {
    element,
    /** Returns the fields as a link has them. */
    fields: () => ({
      ...Object.fromEntries(linked.map(([name, input]) => [name, input.disabled ? "" : input.value])),
      exact: exact.checked ? "1" : "",
      oldest: from.value === "oldest" ? "1" : "",
      time: time.disabled ? "" : new Date(timeMs()).toISOString(),
    }),
    /** Says which field is not valid, and why. */
    problem() {
      const input = element.querySelector("input:invalid");
      return `${input.labels[0].textContent}: ${input.validationMessage}`;
    },
    request() {
      const [name, contains] = splitPair(header.value);
      return {
        key: key.value || undefined,
        exact_key: key.value !== "" && exact.checked,
        value: value.value || undefined,
        header_name: name.trim() || undefined,
        header_value: contains?.trim() || undefined,
        partition: wholeNumberOf(partition) ?? undefined,
        oldest_first: from.value !== "newest",
        offset: offset.disabled ? undefined : text.offset(offset.value).value,
        time_ms: time.disabled ? undefined : timeMs(),
      };
    },
    /** A live tail always shows the newest records. */
    setLive(isLive) {
      from.disabled = isLive;
      if (isLive) from.value = "newest";
      showStart();
    },
  };
}
