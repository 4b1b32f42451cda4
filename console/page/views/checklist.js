// The safety checklist: what an application must fulfil before its group is enabled.

import { checklist, post } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { askToken, formDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { toast } from "../lib/parts.js";

/**
 * Shows the broker's checklist, and enables the group once the user has vouched for its application.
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
  const vouched = h("input", { type: "checkbox" });
  formDialog({
    title: `Is it safe to split ${group}?`,
    content: [
      h("p", {}, "Before you enable the group, check that its application"),
      h("ol", { class: "checklist" }, ...requirements.map((requirement) => h("li", {}, requirement))),
      h("p", {}, "This dry run lists the signs against a split that the broker has seen in the group:"),
      h("code", { class: "command" }, cli.enableDryRun(group)),
      h("label", {}, vouched, "The application passes the checklist"),
    ],
    verb: "Enable",
    confirmed: () => vouched.checked,
    command: () => cli.enable(group),
    async submit() {
      await post(["groups", group, "enable"], { order: "key" }, askToken);
      toast(`Enabled splitting for ${group}, in key order.`);
    },
  });
}
