// The geometry and the words of the chart of lag. Pure.

import * as text from "./format.js";

/** @typedef {{ time_ms: number, lag: number, lag_ms: number | null, joined: number, left: number, splits: number }} Sample */

/**
 * Returns the time that the chart spans, in milliseconds: up to an hour, and less while the history is short.
 * @param {Sample[]} samples
 */
export function spanMs(samples) {
  const known = (samples.at(-1)?.time_ms ?? 0) - (samples[0]?.time_ms ?? 0);
  return ([1, 2, 5, 10, 20, 30].find((minutes) => minutes * 60_000 >= known) ?? 60) * 60_000;
}

/**
 * Returns the SVG paths of a line and of the area under it, in a box of 100 by 100. An unknown value leaves a gap.
 * @param {{ x: number, value: number | null }[]} points
 */
export function plot(points) {
  const most = Math.max(0, ...points.map((point) => point.value ?? 0));
  let [line, area] = ["", ""];
  points.forEach(({ x, value }, at) => {
    if (value == null) return;
    const [left, top] = [x.toFixed(2), (100 - (value / (most || 1)) * 100).toFixed(2)];
    const isFirst = points[at - 1]?.value == null;
    line += isFirst ? `M${left} ${top}h0` : `L${left} ${top}`;
    area += `${isFirst ? `M${left} 100` : ""}L${left} ${top}${points[at + 1]?.value == null ? "V100z" : ""}`;
  });
  return { line, area, most };
}

/**
 * Returns what has changed in the group since the sample before.
 * @param {Sample} sample
 */
export function changes({ joined, left, splits }) {
  return [
    { count: joined, kind: "join", words: `${text.plural(joined, "member")} joined` },
    { count: left, kind: "leave", words: `${text.plural(left, "member")} left` },
    { count: splits, kind: "split", words: text.plural(splits, "split") },
    { count: -splits, kind: "merge", words: text.plural(-splits, "merge") },
  ].filter((change) => change.count > 0);
}

/**
 * Describes a sample.
 * @param {Sample} sample
 */
export function sampleWords(sample) {
  const age = sample.lag === 0 || sample.lag_ms == null ? "" : `, the oldest ${text.duration(sample.lag_ms)} old`;
  return [`${text.clock(sample.time_ms)}: ${text.plural(sample.lag, "record")}${age}`, ...changes(sample).map((one) => one.words)].join("; ");
}
