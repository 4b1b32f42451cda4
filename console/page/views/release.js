// Gives a group back to Kafka, in upstream mode.

import { post } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { askToken, formDialog } from "../lib/dialog.js";
import { h } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { toast } from "../lib/parts.js";

/**
 * @param {string} group
 * @param {import("../lib/upstream.js").Custody} custody
 */
export function releaseDialog(group, custody) {
  const force = h("input", { type: "checkbox" });
  const repeats = text.plural(custody.repeated_records, "committed record");
  formDialog({
    title: `Give ${group} back to Kafka`,
    content: [
      h("p", {}, "This turns splitting off. The slices merge while the members run, and no committed record is repeated. A stalled member holds that up."),
      h("label", {}, force, `Force it: remove the members now, and deliver about ${repeats} again`),
      h("p", { class: "quiet" }, "After a forced release the members join again by themselves. Records that they had not committed are delivered again too."),
    ],
    verb: "Release",
    command: () => cli.release(group, force.checked),
    async submit() {
      await post(["groups", group, "release"], { force: force.checked }, askToken);
      toast(`Releasing ${group}. This page shows when Kafka coordinates it.`);
    },
  });
}
