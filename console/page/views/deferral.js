// Lets a group read new records first, changes its keepers, and cancels that. The plan and the warning come before the action.

import { Refused, ask, get, post } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { hasKeepers, startResult } from "../lib/deferral.js";
import { askToken, dryRun, formDialog, whilePending } from "../lib/dialog.js";
import { h, text as put } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { field, toast, wholeNumberInput, wholeNumberOf } from "../lib/parts.js";
import { fixedTable } from "../lib/table.js";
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
  const keepers = wholeNumberInput({ min: 1, max: 65_535, placeholder: "half", class: "small", value: String(present?.keepers || "") });
  const minLag = wholeNumberInput({ min: 1, max: Number.MAX_SAFE_INTEGER, placeholder: "500", class: "small" });
  const warning = h("p", { class: "notice", hidden: true });
  const agreed = h("input", { type: "checkbox", disabled: true });
  const dry = dryRun({
    request: () => ({ keepers: wholeNumberOf(keepers), min_lag: wholeNumberOf(minLag) }),
    ask: (request) => ask(["groups", group, "defer"], request, askToken),
    /** @param {Deferral} planned */
    show(planned) {
      put(warning, planned.warning);
      warning.hidden = agreed.disabled = false;
      return [h("p", {}, `${planned.summary} ${planned.roles}`), ...(planned.advice ? [withCode(planned.advice)] : []), boundaries(planned)];
    },
    showError: (message) => withCode(message, "problem"),
  });
  formDialog({
    title: hasKeepers(present) ? `Change the keepers of ${group}` : `Read new records of ${group} first`,
    content: [
      h("p", { class: "quiet" }, PURPOSE),
      h("div", { class: "fields", on: { input: replan } }, field("Keepers", keepers), present ? null : field("Least lag of a partition", minLag)),
      dry.element,
      warning,
      h("label", {}, agreed, "The application can bear that a key's new records overtake its old ones"),
    ],
    verb: hasKeepers(present) ? "Change" : "Defer",
    confirmed: () => agreed.checked,
    command: () => cli.defer(group, dry.agreed().request),
    submit: (submission) => start(group, dry.agreed().request, submission),
  });

  /** Only a plan that is shown can be agreed to. */
  function replan() {
    agreed.checked = false;
    agreed.disabled = true;
    dry.make(PAUSE_MS);
  }

  dry.make();
}

/**
 * Sends the request, and waits until the keepers have their slices.
 * @param {string} group
 * @param {{ keepers: number | null, min_lag: number | null }} request
 * @param {import("../lib/dialog.js").Submission} submission
 */
async function start(group, request, submission) {
  const accepted = await whilePending(submission, () => post(["groups", group, "defer"], { ...request, execute: true }, askToken));
  let result = startResult(group, accepted);
  while (result.state === "pending") {
    submission.waitsFor(`${result.text} The request stays in force if you close this dialog.`);
    await pause();
    try {
      result = startResult(group, await get(["groups", group, "deferral"]));
    } catch (error) {
      if (!(error instanceof Refused && [0, 503].includes(error.status))) throw error;
      if (!submission.isOpen()) return toast(`The request for ${group} stays in force. The group's page shows how far it has come.`);
      result = { state: "pending", text: `Still waiting, since ${error.message}.` };
    }
  }
  if (result.state === "failed") throw new Error(result.text);
  toast(result.text);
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
  const rows = partitions.map(({ topic, partition, boundary, backlog, new_records: added, lag_max: most }) => {
    const lag = most == null ? text.count(added) : `up to ${text.count(most)}`;
    return [`${topic}-${partition}`, boundary == null ? "none: whole to a keeper" : text.count(boundary), text.count(backlog), lag];
  });
  return fixedTable("Plan of the deferral", { Partition: "name", Boundary: "number", Backlog: "number", "New records": "number" }, rows);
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
