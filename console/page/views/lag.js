// A group's lag in the last hour, in records and in time, with joins and splits marked.

import { attribute, h, text as put } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { changes, plot, sampleWords, spanMs } from "../lib/lag.js";
import { panel } from "../lib/parts.js";

/** @import { Sample } from "../lib/lag.js" */

export function lagPanel() {
  const legend = ["join", "leave", "split", "merge"].map((kind) => h("span", {}, h("b", { class: `lag-mark ${kind}` }), ` ${kind}`));
  const box = panel("Lag over time", { actions: [h("span", { class: "legend", "aria-hidden": "true" }, legend)] });
  /** @type {Sample[]} */
  let samples = [];
  /** @type {Sample | undefined} The sample that the user points at. */
  let chosen;
  const charts = [chart("Records", (one) => one.lag, text.count), chart("Age of the oldest record", (one) => one.lag_ms, text.duration)];
  box.body.className = "lag";
  box.body.append(...charts.map((one) => one.element));

  /** @param {Sample} sample */
  function xOf(sample) {
    return 100 - (((samples.at(-1)?.time_ms ?? 0) - sample.time_ms) / spanMs(samples)) * 100;
  }

  /** @param {Sample} [sample] */
  function choose(sample) {
    chosen = sample;
    const shown = chosen ?? samples.at(-1);
    box.note(shown ? sampleWords(shown) : "no samples yet");
    for (const { cursor } of charts) attribute(cursor, "d", chosen ? `M${xOf(chosen)} 0v100` : null);
  }

  /**
   * @param {string} title
   * @param {(sample: Sample) => number | null} valueOf
   * @param {(value: number | null) => string} format
   */
  function chart(title, valueOf, format) {
    const [area, events, line, cursor] = [h("path", { class: "area" }), h("path", { class: "events" }), h("path", { class: "line" }), h("path", { class: "cursor" })];
    const svg = h("svg", { viewBox: "0 0 100 100", preserveAspectRatio: "none", role: "img", tabindex: 0, "aria-label": title }, area, events, line, cursor);
    const [peak, marks, axis] = [h("span"), h("div", { class: "lag-marks" }), h("div", { class: "axis" })];
    svg.addEventListener("pointermove", (event) => {
      const { left, width } = svg.getBoundingClientRect();
      const distance = (/** @type {Sample} */ sample) => Math.abs(xOf(sample) - ((event.clientX - left) / width) * 100);
      choose(samples.toSorted((a, b) => distance(a) - distance(b))[0]);
    });
    svg.addEventListener("keydown", ({ key }) => {
      const at = (chosen ?? samples.at(-1))?.time_ms ?? 0;
      if (key === "ArrowLeft") choose(samples.findLast((one) => one.time_ms < at) ?? samples[0]);
      if (key === "ArrowRight") choose(samples.find((one) => one.time_ms > at));
    });
    for (const event of ["pointerleave", "blur"]) svg.addEventListener(event, () => choose());
    return {
      cursor,
      element: h("div", {}, h("div", { class: "axis" }, h("b", {}, title), peak), svg, marks, axis),
      /** @param {Sample} last */
      draw(last) {
        const paths = plot(samples.map((one) => ({ x: xOf(one), value: valueOf(one) })));
        const all = samples.flatMap((sample) => changes(sample).map((change) => ({ ...change, sample })));
        attribute(line, "d", paths.line);
        attribute(area, "d", paths.area);
        attribute(events, "d", all.map(({ sample }) => `M${xOf(sample)} 0v100`).join(""));
        put(peak, paths.line ? `peak ${format(paths.most)}` : "not known");
        attribute(svg, "aria-label", `${title}: ${format(valueOf(last))} now, ${peak.textContent}`);
        marks.replaceChildren();
        for (const { kind, words, sample } of all) {
          marks.appendChild(h("b", { class: `lag-mark ${kind}`, role: "img", title: `${text.clock(sample.time_ms)}: ${words}` })).style.left = `${xOf(sample)}%`;
        }
        axis.replaceChildren(...[1, 0.5, 0].map((part) => h("span", {}, text.clock(last.time_ms - part * spanMs(samples)))));
      },
    };
  }

  return {
    element: box.element,
    /** @param {Sample[]} all */
    show(all) {
      const last = all.at(-1);
      samples = all.filter((one) => last && last.time_ms - one.time_ms <= spanMs(all) && one.time_ms <= last.time_ms);
      box.body.hidden = !last;
      if (last) for (const one of charts) one.draw(last);
      choose(chosen);
    },
  };
}
