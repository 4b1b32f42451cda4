// Names the tenant with most of a group's backlog, with the command that lets the other tenants pass it.

import { get } from "../lib/api.js";
import { h, text as put } from "../lib/dom.js";
import { button, copyButton } from "../lib/parts.js";
import { isSampleDue, mayHaveTenant, orderOf, tenantCommand } from "../lib/tenant.js";
import { checklistDialog } from "./checklist.js";

/** @import { Backlog, Tenant } from "../lib/tenant.js" */

/** @param {string} group */
export function tenantNote(group) {
  const sentences = h("p");
  const code = h("code", { class: "command" });
  let command = "";
  /** @type {Tenant | undefined} */
  let named;
  const enable = button("Enable by tenant…", () => checklistDialog(group, named), "small");
  const later = h("p", { class: "quiet" }, "After that, a tenant can also be suspended or limited here.");
  const element = h("div", { hidden: true }, sentences, code, " ", copyButton(() => command), " ", enable, later);
  /** @type {number | null} */
  let askedMs = null;
  let isWanted = false;
  /** @type {string | undefined} */
  let sampledOrder;

  async function ask() {
    askedMs = performance.now();
    // The page works without it, and asks again later.
    /** @type {{ tenant?: Tenant }} */
    const { tenant } = await get(["groups", group, "signs"]).catch(() => ({}));
    named = tenant;
    command = tenant ? tenantCommand(group, tenant) : "";
    put(sentences, tenant?.sentences.join(" ") ?? "");
    put(code, command);
    element.hidden = !isWanted || !command;
  }

  return {
    element,
    /** @param {Backlog} health */
    show(health) {
      isWanted = mayHaveTenant(health);
      // Under another ordering key the advice may have been followed.
      if (orderOf(health) !== sampledOrder) askedMs = null;
      sampledOrder = orderOf(health);
      if (!isWanted) command = "";
      else if (isSampleDue(askedMs, performance.now())) ask();
      element.hidden = !command;
    },
  };
}
