// Enables a group: the safety checklist, the signs in its records, its ordering key, and the limit of members.

import { checklist, get, post } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { askToken, formDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { button, field, toast, wholeNumberInput, wholeNumberOf } from "../lib/parts.js";

/**
 * @typedef {{ topic: string, order_by: string, text: string }} SampledKey
 * @typedef {object} Signs The response of the route `signs`.
 * @property {string} order_by
 * @property {string | null} rejection
 * @property {string[]} signs
 * @property {boolean} passes_strict
 * @property {SampledKey[]} ordering_keys
 * @property {SampledKey[]} proposals
 * @property {string[]} records_unchecked
 */

/** An ordering key is tried once the typing has paused for so long. */
const TYPING_MS = 600;

/**
 * Returns an ordering key for all topics or for some, with another entry for one topic.
 * @param {string} setting
 * @param {SampledKey} key
 */
function withEntry(setting, { topic, order_by }) {
  const others = setting.split(";").filter((entry) => entry.trim() !== "" && entry.split("=")[0].trim() !== topic);
  return [`${topic}=${order_by}`, ...others].join(";");
}

/**
 * Returns the paragraphs that show a sample.
 * @param {Signs} found
 * @param {(key: SampledKey) => void} choose
 */
function paragraphs(found, choose) {
  if (found.rejection) return [h("p", { class: "problem" }, `This ordering key cannot be used: ${found.rejection}.`)];
  /** @param {SampledKey} key */
  const figures = (key) => [h("code", {}, `${key.topic}=${key.order_by}`), `: ${key.text}. `];
  /** @param {string} label @param {string} tone @param {string} words */
  const labelled = (label, tone, words) => h("p", {}, h("span", { class: `badge ${tone}` }, label), ` ${words}.`);
  const isClean = found.signs.length === 0 && found.records_unchecked.length === 0;
  const proposing = "These fields repeat and stay within one partition. Only the application's code shows whether one is the order that it needs:";
  return [
    ...(isClean ? [h("p", {}, "A sample of the records shows no sign against a split.")] : []),
    ...found.signs.map((sign) => labelled("sign", "warn", sign)),
    ...found.records_unchecked.map((why) => labelled("not checked", "warn", why)),
    ...found.ordering_keys.map((key) => h("p", { class: "quiet" }, figures(key))),
    ...(found.proposals.length > 0 ? [h("p", { class: "quiet" }, proposing)] : []),
    ...found.proposals.map((key) => h("p", {}, figures(key), button(`Use ${key.order_by}`, () => choose(key), "small"))),
  ];
}

/**
 * The field for the ordering key, and what a sample of the records shows under it.
 * @param {string} group
 */
function trial(group) {
  const input = h("input", { placeholder: "the record's key", autocomplete: "off", spellcheck: "false" });
  const result = h("div", { class: "evidence", role: "status", "aria-label": "Signs in the records" });
  const state = { isShown: false, isStrict: false, isEdited: false };
  let asked = 0;
  let timer = 0;

  /** @param {number} delayMs */
  function sampleAfter(delayMs) {
    const mine = ++asked;
    state.isShown = state.isStrict = false;
    result.replaceChildren(h("p", { class: "quiet" }, "Reading a sample of the records…"));
    clearTimeout(timer);
    timer = setTimeout(async () => {
      await sample(() => mine === asked);
      // The dialog looks at its button and its command again.
      result.dispatchEvent(new Event("input", { bubbles: true }));
    }, delayMs);
  }

  /** @param {() => boolean} isLatest */
  async function sample(isLatest) {
    try {
      // A blank stands for no ordering key, since an empty parameter is left out.
      /** @type {Signs} */
      const found = await get(["groups", group, "signs"], { order_by: state.isEdited ? input.value || " " : null });
      if (!isLatest()) return;
      if (!state.isEdited) input.value = found.order_by;
      result.replaceChildren(...paragraphs(found, choose));
      state.isShown = !found.rejection;
      state.isStrict = found.passes_strict;
    } catch (error) {
      if (!isLatest()) return;
      const { message, status } = /** @type {Error & { status: number }} */ (error);
      result.replaceChildren(h("p", { class: "problem" }, `The records were not checked: ${message}.`));
      state.isShown = status !== 400;
    }
  }

  /** @param {SampledKey} key */
  function choose(key) {
    input.value = withEntry(input.value, key);
    input.dispatchEvent(new Event("input", { bubbles: true }));
  }

  input.addEventListener("input", () => {
    state.isEdited = true;
    sampleAfter(TYPING_MS);
  });
  sampleAfter(0);
  return { input, result, state };
}

/**
 * Shows the broker's checklist and the signs in the records, and enables the group once the user has vouched for its application.
 * @param {string} group
 */
export async function checklistDialog(group) {
  /** @type {string[]} */
  let requirements;
  try {
    requirements = await checklist();
  } catch (error) {
    toast(/** @type {Error} */ (error).message, "bad");
    return;
  }
  const items = requirements.map((requirement) => h("li", {}, requirement));
  // Without a response no item is marked, and the user checks them all.
  get(["groups", group, "health"]).catch(() => ({})).then((health) => {
    for (const { item, text } of health.checked_items ?? []) items[item - 1]?.append(h("span", { class: "quiet" }, ` [checked: ${text}]`));
  });
  const vouched = h("input", { type: "checkbox" });
  const slices = wholeNumberInput({ min: 1, max: 4096, placeholder: "unchanged", class: "small" });
  const { input, result, state } = trial(group);
  const choice = () => ({ order_by: state.isEdited ? input.value.trim() : undefined, slices_max: wholeNumberOf(slices) ?? undefined });
  formDialog({
    title: `Is it safe to split ${group}?`,
    content: [
      h("p", {}, "Before you enable the group, check that its application"),
      h("ol", { class: "checklist" }, ...items),
      field("Ordering key (--order-by)", input),
      result,
      field("Members for a partition", slices),
      h("p", { class: "quiet" }, "Start with 2 members if they share a database or a service. This dry run also lists the signs in the group's members:"),
      h("code", { class: "command" }, cli.enableDryRun(group)),
      h("label", {}, vouched, "The application passes the checklist"),
    ],
    verb: "Enable",
    confirmed: () => vouched.checked && state.isShown,
    command: () => cli.enable(group, { ...choice(), strict: state.isStrict }),
    async submit() {
      await post(["groups", group, "enable"], { order: "key", ...choice() }, askToken);
      toast(`Enabled splitting for ${group}, in ${input.value.trim() ? "the order of its ordering key" : "key order"}.`);
    },
  });
}
