// Suspends, continues and limits a consumer group.

import { post } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { askToken, formDialog, isChanged } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { field, toast, wholeNumberInput, wholeNumberOf } from "../lib/parts.js";

/** @typedef {{ suspended: boolean, stopped: boolean, records_per_second: number | null, slices_max: number | null }} Brakes */

const SUSPENDS = "Its members finish the records in work, and stay in the group with nothing assigned. Its offsets can then be reset.";
const CONTINUES = "Its members get their partitions again, and resume at the committed offsets. To spare what they share, set a limit first.";

/**
 * Suspends a group, or continues a suspended one.
 * @param {string} group
 * @param {Brakes | undefined} brakes
 */
export function suspensionDialog(group, brakes) {
  const verb = brakes?.suspended ? "Continue" : "Suspend";
  formDialog({
    title: `${verb} ${group}`,
    content: [h("p", {}, brakes?.suspended ? CONTINUES : SUSPENDS)],
    verb,
    command: () => cli.suspension(group, verb.toLowerCase()),
    async submit() {
      await post(["groups", group, verb.toLowerCase()], {}, askToken);
      toast(brakes?.suspended ? `${group} continues.` : `Suspending ${group}. This page shows when its members have stopped.`);
    },
  });
}

/**
 * @param {number | null | undefined} value
 * @param {number} max
 */
const limitInput = (value, max) => wholeNumberInput({ min: 1, max, placeholder: "none", value: String(value ?? "") });

/**
 * @param {string} group
 * @param {Brakes | undefined} brakes
 */
export function limitDialog(group, brakes) {
  const rate = limitInput(brakes?.records_per_second, 2 ** 31 - 1);
  const slices = limitInput(brakes?.slices_max, 4096);
  /** @param {HTMLInputElement} input */
  const changed = (input) => (isChanged(input) ? wholeNumberOf(input) : undefined);
  const limits = () => ({ records_per_second: changed(rate), slices_max: changed(slices) });
  formDialog({
    title: `Limit ${group}`,
    content: [
      field("Records a second", rate),
      field("Members for a partition", slices),
      h("p", { class: "quiet" }, "The rate is for all members together. Those that have prefetched far more revoke their partitions once. Clearing a field removes its limit, and a field that you leave alone changes nothing."),
    ],
    verb: "Limit",
    ready: () => [rate, slices].some(isChanged),
    command: () => cli.limit(group, limits()),
    async submit() {
      const { obstacle } = await post(["groups", group, "limit"], limits(), askToken);
      toast(obstacle ? `The limits of ${group} do not hold in full yet: ${obstacle}.` : `Changed the limits of ${group}.`);
    },
  });
}
