// Names the tenant with most of a group's backlog, with the command that lets the other tenants pass it.

import { get } from "../lib/api.js";
import { h, text as put } from "../lib/dom.js";
import { copyButton } from "../lib/parts.js";
import { isSampleDue, mayHaveTenant, tenantCommand } from "../lib/tenant.js";

/** @import { Backlog, Tenant } from "../lib/tenant.js" */

/** @param {string} group */
export function tenantNote(group) {
  const sentences = h("p");
  const code = h("code", { class: "command" });
  let command = "";
  const element = h("div", { hidden: true }, sentences, code, " ", copyButton(() => command));
  /** @type {number | null} */
  let askedMs = null;
  let isWanted = false;

  async function ask() {
    askedMs = performance.now();
    // The page works without it, and asks again later.
    /** @type {{ tenant?: Tenant }} */
    const { tenant } = await get(["groups", group, "signs"]).catch(() => ({}));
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
      if (!isWanted) command = "";
      else if (isSampleDue(askedMs, performance.now())) ask();
      element.hidden = !command;
    },
  };
}
