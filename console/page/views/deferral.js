// Lets a group read new records first, changes its keepers, and cancels that. The plan and the warning come before the action.

import { Refused, get, post } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { hasKeepers, startResult } from "../lib/deferral.js";
import { askToken, formDialog } from "../lib/dialog.js";
import { h, text as put } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { field, toast, wholeNumberInput, wholeNumberOf } from "../lib/parts.js";
import { putWithCode } from "./health.js";

/** @import { Deferral } from "../lib/deferral.js" */

const PURPOSE = "Some members become keepers and read from the end of the log, while the others read the backlog. Nothing is lost, and it ends by itself.";
const CANCELS =
  "Each key goes back to one member, so new records wait behind the backlog again. Those that were processed stay ahead of it, and are not repeated. The group stays enabled.";

/** The pause after a key is typed, and between two questions about a start. */
const PAUSE_MS = 400;

const pause = () => new Promise((resolve) => { setTimeout(resolve, PAUSE_MS); });

/**
 * Starts a deferral, or changes the keepers of `present`.
 * @param {string} group
 * @param {Deferral | undefined} present
 */
export function deferDialog(group, present) {
  const keepers = wholeNumberInput({ min: 1, max: 65_535, placeholder: "half", class: "small", value: String(present?.keepers || ""), on: { input: replan } });
  const minLag = wholeNumberInput({ min: 1, max: Number.MAX_SAFE_INTEGER, placeholder: "500", class: "small", on: { input: replan } });
  const plan = h("div", { class: "result", role: "status" });
  const warning = h("p", { class: "notice", hidden: true });
  const agreed = h("input", { type: "checkbox", disabled: true });
  const waiting = h("p", { role: "status", hidden: true });
  const request = () => ({ keepers: wholeNumberOf(keepers), min_lag: wholeNumberOf(minLag) });
  let latest = 0;
  formDialog({
    title: hasKeepers(present) ? `Change the keepers of ${group}` : `Read new records of ${group} first`,
    content: [
      h("p", { class: "quiet" }, PURPOSE),
      h("div", { class: "fields" }, field("Keepers", keepers), present ? null : field("Least lag of a partition", minLag)),
      plan,
      warning,
      h("label", {}, agreed, "The application can bear that a key's new records overtake its old ones"),
      waiting,
    ],
    verb: hasKeepers(present) ? "Change" : "Defer",
    confirmed: () => agreed.checked,
    command: () => cli.defer(group, request()),
    async submit() {
      try {
        await start(group, request(), waiting);
      } finally {
        waiting.hidden = true;
      }
    },
  });

  /** Shows the plan for what is typed. Only a plan that is shown can be agreed to. */
  async function replan() {
    const mine = ++latest;
    agreed.checked = false;
    agreed.disabled = true;
    plan.replaceChildren(h("p", { class: "quiet" }, "Asking for the plan…"));
    if (mine > 1) await pause();
    if (mine !== latest) return;
    try {
      /** @type {Deferral} */
      const planned = await post(["groups", group, "defer"], request(), askToken);
      if (mine !== latest) return;
      plan.replaceChildren(h("p", {}, `${planned.summary} ${planned.roles}`), ...(planned.advice ? [withCode(planned.advice)] : []), boundaries(planned));
      put(warning, planned.warning);
      warning.hidden = false;
      agreed.disabled = false;
    } catch (error) {
      if (mine === latest) plan.replaceChildren(withCode(/** @type {Error} */ (error).message, "problem"));
    }
  }

  replan();
}

/**
 * Sends the request, and waits until the keepers have their slices. Closing the dialog of `waiting` ends the wait.
 * @param {string} group
 * @param {{ keepers: number | null, min_lag: number | null }} request
 * @param {HTMLElement} waiting
 */
async function start(group, request, waiting) {
  let isAccepted = false;
  while (waiting.isConnected) {
    let result;
    try {
      const deferral = await (isAccepted ? get(["groups", group, "deferral"]) : post(["groups", group, "defer"], { ...request, execute: true }, askToken));
      isAccepted = true;
      result = startResult(group, deferral);
    } catch (error) {
      const mayPass = error instanceof Refused && (error.isPending || (isAccepted && [0, 503].includes(error.status)));
      if (!mayPass) throw error;
      result = { state: "pending", text: `Still waiting, since ${error.message}.` };
    }
    if (result.state === "failed") throw new Error(result.text);
    if (result.state === "done") return toast(result.text);
    put(waiting, result.text);
    waiting.hidden = false;
    await pause();
  }
  if (isAccepted) toast(`The request for ${group} stays in force. This page shows how far it has come.`);
}

/**
 * @param {string} sentences
 * @param {string} [tone]
 */
function withCode(sentences, tone = "") {
  const element = h("p", { class: tone });
  putWithCode(element, sentences);
  return element;
}

/** @param {Deferral} deferral */
function boundaries({ partitions }) {
  const rows = partitions.map(({ topic, partition, boundary, backlog, new_records: added }) => {
    const cells = [boundary == null ? "none: whole to a keeper" : text.count(boundary), text.count(backlog), text.count(added)];
    return h("tr", {}, h("td", { class: "cut" }, `${topic}-${partition}`), cells.map((cell) => h("td", { class: "number" }, cell)));
  });
  const heads = ["Partition", "Boundary", "Backlog", "New records"].map((title, column) => h("th", { scope: "col", class: column > 0 ? "number" : null }, title));
  return h("table", {}, h("caption", { class: "hidden-label" }, "Plan of the deferral"), h("thead", {}, h("tr", {}, heads)), h("tbody", {}, rows));
}

/** @param {string} group */
export function cancelDeferralDialog(group) {
  formDialog({
    title: `Cancel the deferral of ${group}`,
    content: [h("p", {}, CANCELS)],
    verb: "Read in log order",
    command: () => cli.defer(group, { cancel: true }),
    async submit() {
      await post(["groups", group, "defer"], { cancel: true, execute: true }, askToken);
      toast(`Cancelled the deferral of ${group}.`);
    },
  });
}
