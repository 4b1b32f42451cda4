// Enables a group: the safety checklist, the signs against a split, its ordering key, the limit of members, and its keepers.

import { checklist, get, post } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { askToken, formDialog, isChanged, prepared } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { button, field, toast, wholeNumberInput, wholeNumberOf } from "../lib/parts.js";

/**
 * @import { Tenant } from "../lib/tenant.js"
 * @typedef {{ topic: string, order_by: string, text: string }} SampledKey
 * @typedef {{ kind: string, text: string, accepted: boolean }} Sign
 * @typedef {object} Signs The response of the route `signs`.
 * @property {string} order
 * @property {string} order_by
 * @property {number} keepers
 * @property {Tenant} [tenant]
 * @property {string} first_item
 * @property {string | null} rejection
 * @property {string[]} signs
 * @property {Sign[]} lasting_signs
 * @property {string | null} connector_problem
 * @property {SampledKey[]} ordering_keys
 * @property {SampledKey[]} proposals
 * @property {string[]} records_unchecked
 */

/** An ordering key is tried once the typing has paused for so long. */
const TYPING_MS = 600;

const CANCELS_DEFERRAL = "Another ordering key cancels this group's deferral: its new records then wait behind the backlog again.";

/** @param {string} label @param {string} tone @param {string} words */
const labelled = (label, tone, words) => h("p", {}, h("span", { class: `badge ${tone}` }, label), ` ${words}.`);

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
 * @param {(tenant: Tenant) => void} chooseTenant
 */
function paragraphs(found, choose, chooseTenant) {
  if (found.rejection) return [h("p", { class: "problem" }, `This ordering key cannot be used: ${found.rejection}.`)];
  /** @param {SampledKey} key */
  const figures = (key) => [h("code", {}, `${key.topic}=${key.order_by}`), `: ${key.text}. `];
  const { tenant } = found;
  const remarks = found.signs.slice(found.lasting_signs.length);
  const isClean = found.lasting_signs.length === 0 && found.records_unchecked.length === 0 && !found.connector_problem;
  const proposing = "These fields repeat and stay within one partition. Only the application's code shows whether one is the order that it needs:";
  return [
    ...(found.connector_problem ? [h("p", { class: "problem" }, `It cannot be enabled here: ${found.connector_problem}.`)] : []),
    ...(found.order === "none" ? [h("p", {}, "The group keeps no order (--order none). That stays, unless you give it an ordering key.")] : []),
    ...(isClean ? [h("p", {}, "No sign against a split was found.")] : []),
    ...remarks.map((remark) => labelled("note", "", remark)),
    ...found.records_unchecked.map((why) => labelled("not checked", "warn", why)),
    ...found.ordering_keys.map((key) => h("p", { class: "quiet" }, figures(key))),
    ...(tenant ? [h("p", {}, tenant.sentences.slice(0, 2).join(" "), " ", button(`Use ${tenant.order_by} and a keeper`, () => chooseTenant(tenant), "small"))] : []),
    ...(found.proposals.length > 0 ? [h("p", { class: "quiet" }, proposing)] : []),
    ...found.proposals.map((key) => h("p", {}, figures(key), button(`Use ${key.order_by}`, () => choose(key), "small"))),
  ];
}

/** The signs that refuse a group, with a checkbox for each kind that it has not accepted. */
function signList() {
  const element = h("div", { class: "evidence", role: "group", "aria-label": "Signs against a split" });
  /** @type {Map<string, HTMLInputElement>} */
  const boxes = new Map();
  return {
    element,
    /** Replaces the signs. A tick is for the signs beside it, so none is kept. @param {Sign[]} signs */
    show(signs) {
      boxes.clear();
      element.replaceChildren();
      for (const kind of new Set(signs.map((sign) => sign.kind))) {
        const ofKind = signs.filter((sign) => sign.kind === kind);
        element.append(...ofKind.map((sign) => (sign.accepted ? labelled("accepted", "", sign.text) : labelled("sign", "warn", sign.text))));
        if (ofKind[0].accepted) continue;
        const box = h("input", { type: "checkbox" });
        boxes.set(kind, box);
        element.append(h("label", {}, box, `Accept ${kind}: the application's code shows that this is harmless`));
      }
      element.hidden = signs.length === 0;
    },
    accepted: () => [...boxes].filter(([, box]) => box.checked).map(([kind]) => kind),
    areAllAccepted: () => [...boxes.values()].every((box) => box.checked),
  };
}

/**
 * The field for the ordering key, and what the broker finds under it.
 * @param {string} group
 * @param {HTMLInputElement} keepers The field for the keepers, which gets the group's setting.
 * @param {Tenant} [offered] The tenant to choose once the group's own settings are known.
 */
function trial(group, keepers, offered) {
  const input = h("input", { placeholder: "the record's key", autocomplete: "off", spellcheck: "false" });
  const result = h("div", { class: "evidence", role: "status", "aria-label": "Signs in the records" });
  const signs = signList();
  /** @type {{ isShown: boolean, order: string, first: string, signs: Sign[] }} */
  const state = { isShown: false, order: "key", first: "", signs: [] };
  let asked = 0;
  let timer = 0;

  /** @param {number} delayMs */
  function sampleAfter(delayMs) {
    const mine = ++asked;
    state.isShown = false;
    signs.show(state.signs = []);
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
      const found = await get(["groups", group, "signs"], { order_by: isChanged(input) ? input.value || " " : null });
      if (!isLatest()) return;
      if (!isChanged(input)) input.value = input.defaultValue = found.order_by;
      if (!isChanged(keepers)) keepers.value = keepers.defaultValue = String(found.keepers);
      if (offered) return chooseTenant(offered);
      result.replaceChildren(...paragraphs(found, choose, chooseTenant));
      signs.show(state.signs = found.rejection ? [] : found.lasting_signs);
      state.isShown = !found.rejection && !found.connector_problem;
      state.order = found.order;
      state.first = found.first_item;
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

  /** @param {Tenant} tenant */
  function chooseTenant(tenant) {
    offered = undefined;
    input.value = tenant.order_by;
    if (!(Number(keepers.value) > 0)) keepers.value = "1";
    keepers.dispatchEvent(new Event("input"));
    input.dispatchEvent(new Event("input", { bubbles: true }));
  }

  input.addEventListener("input", () => sampleAfter(TYPING_MS));
  sampleAfter(0);
  return { input, result, signs, state };
}

/**
 * Shows the broker's checklist and the signs against a split, and enables the group once the user has vouched for its
 * application and accepted each sign. The request has only what the user has changed.
 * @param {string} group
 * @param {Tenant} [tenant] A loud tenant, whose field is filled in with a keeper.
 */
export async function checklistDialog(group, tenant) {
  const loaded = await prepared(Promise.all([checklist(), get(["groups", group, "health"])]));
  if (!loaded) return;
  const [requirements, health] = loaded;
  const items = requirements.map((/** @type {string} */ requirement) => h("li", {}, requirement));
  for (const { item, text } of health.checked_items ?? []) items[item - 1]?.append(h("span", { class: "quiet" }, ` [checked: ${text}]`));
  const vouched = h("input", { type: "checkbox" });
  const slices = wholeNumberInput({ min: 1, max: 4096, placeholder: "unchanged", class: "small", value: health.brakes?.slices_max });
  const keepers = wholeNumberInput({ min: 0, max: 4096, placeholder: "unchanged", class: "small" });
  const { input, result, signs, state } = trial(group, keepers, tenant);
  const warning = h("p", { class: "problem", hidden: true }, CANCELS_DEFERRAL);
  const ordering = h("div", { class: "evidence" }, field("Ordering key (--order-by)", input), warning, result);
  ordering.addEventListener("input", () => {
    warning.hidden = !(health.deferral && isChanged(input));
    items[0].textContent = state.first || requirements[0];
  });
  /** @param {HTMLInputElement} number */
  const changed = (number) => (isChanged(number) ? wholeNumberOf(number) ?? undefined : undefined);
  const choice = () => ({
    order_by: isChanged(input) ? input.value.trim() : undefined,
    slices_max: changed(slices),
    keepers: changed(keepers),
    accept: signs.accepted().length > 0 ? signs.accepted() : undefined,
  });
  formDialog({
    title: `Is it safe to split ${group}?`,
    content: [
      h("p", {}, "Before you enable the group, check that its application"),
      h("ol", { class: "checklist" }, ...items),
      ordering,
      signs.element,
      field("Keepers for quiet tenants (--keepers)", keepers),
      field("Members for a partition", slices),
      h("p", { class: "quiet" }, "Start with 2 members if they share a database or a service. This dry run shows the same, and names members that are stalled:"),
      h("code", { class: "command" }, cli.enableDryRun(group)),
      h("label", {}, vouched, "The application passes the checklist"),
    ],
    verb: "Enable",
    confirmed: () => vouched.checked && state.isShown && signs.areAllAccepted(),
    command() {
      const enable = cli.enable(group, { ...choice(), order: state.order === "none" ? "none" : null });
      return choice().order_by === "" ? `${cli.removeOrderingKey(group)} && ${enable}` : enable;
    },
    async submit() {
      try {
        const { order } = await post(["groups", group, "enable"], choice(), askToken);
        const kept = input.value.trim() ? "in the order of its ordering key" : "in key order";
        toast(`Enabled splitting for ${group}, ${order === "none" ? "without any order" : kept}.`);
      } catch (error) {
        const { code, signs: further } = /** @type {{ code?: string, signs: Sign[] }} */ (error);
        if (code !== "signs") throw error;
        // They have arisen since the sample, or are in topics that this user may not read.
        signs.show(state.signs = [...state.signs, ...further]);
        throw new Error("Nothing was changed, since the broker has found further signs. They are listed above.", { cause: error });
      }
    },
  });
}
