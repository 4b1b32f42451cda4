// The safety checklist: what an application must fulfil before its group is enabled.

import { checklist } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { openDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import { button, toast } from "../lib/parts.js";

/**
 * Shows the broker's checklist, with the commands that look for signs against a split and enable the group.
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
  const { dialog } = openDialog(
    `Is it safe to split ${group}?`,
    h("p", {}, "Before you enable the group, check that its application"),
    h("ol", { class: "checklist" }, ...requirements.map((requirement) => h("li", {}, requirement))),
    h("p", {}, "This dry run lists the signs against a split that the broker has seen in the group. Run it for real to enable the group."),
    h("code", { class: "command" }, cli.enableDryRun(group)),
    h("div", { class: "buttons" }, button("Close", () => dialog.close())),
  );
}
