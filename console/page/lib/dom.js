// Elements, made and changed. Text is always text: nothing here, nor anywhere else, reads markup from a string.
// Text reaches the page through these functions, which make its control characters visible.

const SVG = "http://www.w3.org/2000/svg";
const SVG_TAGS = new Set(["svg", "path", "rect", "line", "circle", "g", "defs", "pattern", "title"]);

/** The attributes that a user reads. */
const LABELS = new Set(["title", "aria-label"]);

/** Control characters other than tabs and line breaks, Unicode's line separators, and bidirectional controls. */
const CONTROLS = /(?![\t\n\r])[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;

/**
 * Returns a text with its control characters as JSON escapes. A bidirectional control in a name or a record would
 * otherwise reverse the words and numbers after it.
 * @param {string} words
 */
export function visible(words) {
  return words.replaceAll(CONTROLS, (control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, "0")}`);
}

/**
 * An element. `props`: `on` has listeners by event, `class` and all else are attributes; null and false are left out.
 * Children are elements, texts, or null.
 * @template {string} Tag
 * @param {Tag} tag
 * @param {Record<string, unknown>} props
 * @param {...unknown} children
 * @returns {Tag extends keyof HTMLElementTagNameMap ? HTMLElementTagNameMap[Tag] : SVGElement}
 */
export function h(tag, props = {}, ...children) {
  const element = SVG_TAGS.has(tag) ? document.createElementNS(SVG, tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(props)) {
    if (name === "on") {
      for (const [event, listener] of Object.entries(value)) element.addEventListener(event, listener);
    } else {
      attribute(element, name, value);
    }
  }
  const present = children.flat().filter((child) => child != null && child !== false);
  element.append(...present.map((child) => (typeof child === "string" ? visible(child) : child)));
  return element;
}

/** Sets an attribute if it differs; null and false take it away. */
export function attribute(element, name, value) {
  if (value == null || value === false) {
    if (element.hasAttribute(name)) element.removeAttribute(name);
    return;
  }
  const raw = value === true ? "" : String(value);
  const text = LABELS.has(name) ? visible(raw) : raw;
  if (element.getAttribute(name) !== text) element.setAttribute(name, text);
}

/** Sets the text if it differs, so that a page that changes little costs little, and a selection survives. */
export function text(element, value) {
  const wanted = visible(String(value));
  if (element.textContent !== wanted) element.textContent = wanted;
}

/** Has an element contain exactly these children, leaving those in place that are. */
export function children(element, wanted) {
  wanted.forEach((child, at) => {
    const now = element.childNodes[at];
    if (now !== child) element.insertBefore(child, now ?? null);
  });
  while (element.childNodes.length > wanted.length) element.lastChild.remove();
}

/**
 * Children by key: `make(item)` gives {element, update(item)} for what is new, `update` is called for what stays.
 * Returns a function that takes the items.
 */
export function keyed(parent, key, make) {
  let known = new Map();
  return (items) => {
    const next = new Map();
    for (const item of items) {
      const id = key(item);
      const part = known.get(id) ?? make(item);
      part.update(item);
      next.set(id, part);
    }
    children(parent, [...next.values()].map((part) => part.element));
    known = next;
  };
}
