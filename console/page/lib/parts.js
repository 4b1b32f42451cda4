// The parts that all views are made of: panels, tiles, badges, the button that copies a command.

import { attribute, h, text } from "./dom.js";
import { INT32_MAX, wholeNumber } from "./format.js";

/** Says something in passing. */
export function toast(words, tone = "") {
  const box = document.getElementById("toasts");
  const element = h("div", { class: `toast ${tone}` }, words);
  box.append(element);
  while (box.childElementCount > 4) box.firstChild.remove();
  setTimeout(() => element.remove(), tone === "bad" ? 9000 : 4000);
}

/** Copies a text to the clipboard, and shows `confirmation`. */
export async function copy(words, confirmation = `Copied: ${words}`) {
  try {
    await navigator.clipboard.writeText(words);
  } catch {
    // Without TLS a page of another machine has no clipboard: the words are selected in a field of their own.
    const field = h("textarea", { class: "hidden-label", readonly: true });
    field.value = words;
    document.body.append(field);
    field.select();
    document.execCommand("copy");
    field.remove();
  }
  toast(confirmation);
}

/** A button; `tone` is a class: main, risky, small or link. */
export function button(words, click, tone = "") {
  return h("button", { class: `action ${tone}`, type: "button", on: { click } }, words);
}

/** A button that copies the command which `command()` gives at that moment. */
export function copyButton(command) {
  return h(
    "button",
    { class: "action small", type: "button", title: "Copy the equivalent command", on: { click: () => copy(command()) } },
    "Copy as CLI",
  );
}

/**
 * A panel: {element, note(text), body}. `command` gives its command line.
 * @param {string} title
 * @param {{ command?: () => string, actions?: (Node | null)[], scroll?: boolean, tall?: boolean }} options
 */
export function panel(title, { command, actions = [], scroll = false, tall = false } = {}) {
  const note = h("span", { class: "note" });
  const id = `panel-${title.toLowerCase().replaceAll(/[^a-z]+/g, "-")}`;
  const body = h("div", { class: `${scroll ? "scroll" : "body"} ${tall ? "tall" : ""}`, tabindex: tall ? 0 : null, role: tall ? "group" : null, "aria-labelledby": tall ? id : null });
  const element = h(
    "section",
    { class: "panel", "aria-labelledby": id },
    h("header", {}, h("h2", { id }, title), note, h("div", { class: "actions" }, actions, command ? copyButton(command) : null)),
    body,
  );
  return { element, body, note: (words) => text(note, words) };
}

/** Tiles with a number each: `set(name, value, small)`. */
export function tiles(names) {
  const by = new Map();
  const element = h("dl", { class: "tiles" });
  for (const name of names) {
    const value = h("span");
    const small = h("small");
    const dd = h("dd", {}, value, small);
    const tile = h("div", { class: "tile" }, h("dt", {}, name), dd);
    element.append(tile);
    by.set(name, { tile, value, small });
  }
  return {
    element,
    set(name, value, small = "") {
      const tile = by.get(name);
      text(tile.value, value);
      text(tile.small, small);
      // A long line is cut.
      attribute(tile.small, "title", small);
    },
    add: (name, child) => by.get(name).tile.append(child),
    /** @param {string[]} hidden */
    hide(hidden, isHidden = true) {
      for (const name of hidden) by.get(name).tile.hidden = isHidden;
    },
  };
}

/** A small line of the last values. */
export function spark(points = 120) {
  const line = h("path");
  const under = h("path", { class: "under" });
  const element = h("svg", { class: "spark", viewBox: `0 0 ${points} 20`, preserveAspectRatio: "none", "aria-hidden": "true" }, under, line);
  return {
    element,
    show(values) {
      const last = values.slice(-points);
      const most = Math.max(1, ...last);
      const at = last.map((value, i) => `${points - last.length + i} ${(19 - (value / most) * 17).toFixed(1)}`);
      if (at.length < 2) return;
      line.setAttribute("d", `M${at.join("L")}`);
      under.setAttribute("d", `M${points - last.length} 20L${at.join("L")}L${points - 1} 20z`);
    },
  };
}

/** A page that only says why it has nothing to show. */
export function problemView(title, problem) {
  return { title, element: [h("h1", {}, title), h("p", { class: "problem", role: "alert" }, problem)], update() {} };
}

export function badge(words, tone = "") {
  return h("span", { class: `badge ${tone}` }, words);
}

/** A field of a form with its label. */
export function field(label, input) {
  return h("label", { class: "field" }, label, input);
}

/**
 * A field for a whole number, which keeps its form from being submitted with anything else. A field of the type
 * `number` would drop a comma, and read 2,5 as 25.
 * @param {{ min?: number, max?: number | bigint } & Record<string, unknown>} props
 */
export function wholeNumberInput({ min = 0, max = INT32_MAX, ...props }) {
  const input = h("input", { inputmode: "numeric", autocomplete: "off", ...props });
  const check = () => {
    const number = wholeNumber(input.value);
    const isValid = input.value === "" || (number != null && number >= min && number <= max);
    const range = max < INT32_MAX || number > max ? `from ${min} to ${max}` : `of ${min} or more`;
    input.setCustomValidity(isValid ? "" : `"${input.value}" is not a whole number ${range}.`);
  };
  // Before the listeners of `props`, which may read the number.
  input.addEventListener("input", check, { capture: true });
  check();
  return input;
}

/**
 * Returns the number in a `wholeNumberInput`, or null if it is empty. Throws if it has anything else.
 * @param {HTMLInputElement} input
 */
export function wholeNumberOf(input) {
  if (input.validity.customError) throw new Error(input.validationMessage);
  return input.value === "" ? null : Number(wholeNumber(input.value));
}

export function select(options, props = {}) {
  return h("select", props, options.map(([value, words]) => h("option", { value }, words)));
}

export const link = {
  group: (group) => `#/groups/${encodeURIComponent(group)}`,
  topic: (topic) => `#/topics/${encodeURIComponent(topic)}`,
};
