// Who is in the group: what each member does, how fast, and how much it has left.

import { h, text as put, attribute } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { drainMs, drainWords, nothing, ownedWords } from "../lib/load.js";
import { say } from "../lib/names.js";
import { badge } from "../lib/parts.js";
import { table } from "../lib/table.js";
import { chip } from "./partitions.js";

/** The table of members: {element, update(group, owners, loads, keepers)}. `keepers` has member ids. */
export function memberTable() {
  const context = { owners: null, loads: new Map(), keepers: [], members: [] };
  const load = (row) => context.loads.get(row.member) ?? nothing();
  const grid = table({
    caption: "Members of the group",
    key: (row) => row.member,
    empty: "No members.",
    columns: [
      {
        title: "Member",
        value: (row) => row.client_id || row.member,
        className: "name",
        draw: (cell, row) => name(cell, row, context),
        hover: (row) => row.member,
      },
      { title: "State", value: (row) => row.state, draw: (cell, row) => state(cell, row, context.keepers.includes(row.member)) },
      { title: "Unread", number: true, value: (row) => load(row).unread, show: (row) => text.count(load(row).unread) },
      { title: "Rate", number: true, value: (row) => row.rate, show: (row) => text.rate(row.rate) },
      { title: "Work", number: true, hover: () => "how long its unread records take, without new ones", value: (row) => drainMs([row], context.loads), show: (row) => drainWords(drainMs([row], context.loads), text) },
      { title: "Owns", value: (row) => load(row).slots, show: (row) => ownedWords(load(row)), className: "name" },
      { title: "Client", value: (row) => row.software, show: (row) => row.software || "unknown", hover: (row) => row.software, className: "quiet wrap" },
      { title: "Host", value: (row) => row.host, show: (row) => row.host.replace(/^\//, ""), className: "quiet" },
    ],
  });
  const notes = h("p", { class: "explanation", hidden: true });
  return {
    element: h("div", {}, grid.element, notes),
    update(group, owners, loads, keepers) {
      Object.assign(context, { owners, loads, keepers, members: group.members });
      grid.update(group.members);
      // The group's own reason is already under its name.
      const ineligible = group.members.filter((one) => one.ineligible && !group.elastic.reason?.includes(one.ineligible));
      const reasons = [...new Set(ineligible.map((one) => one.ineligible))];
      const letters = (reason) => ineligible.filter((one) => one.ineligible === reason).map((one) => owners.letter(one.member));
      put(notes, reasons.map((reason) => `No slices for ${letters(reason).join(", ")}: ${reason}.`).join(" "));
      notes.hidden = reasons.length === 0;
    },
  };
}

/** Names a member as the broker's sentences do: by its client id, with the end of its member id if others share that. */
function name(cell, row, { owners, members }) {
  if (cell.childElementCount === 0) cell.append(chip(row.member, owners), " ", h("span"));
  const isShared = members.some((other) => other !== row && other.client_id === row.client_id);
  say(cell.lastChild, row.client_id ? `${row.client_id}${isShared ? `..${row.member.slice(-6)}` : ""}` : text.brief(row.member), [row.client_id]);
}

function state(cell, row, isKeeper) {
  if (cell.childElementCount === 0) cell.append(h("span"), h("span", {}, " ", badge("keeper", "accent")));
  cell.lastChild.hidden = !isKeeper;
  const words = ["idle", "stuck"].includes(row.state) ? `${row.state} ${text.duration(row.since_ms)}` : row.state;
  put(cell.firstChild, words);
  attribute(cell.firstChild, "class", `state ${row.state}`);
  attribute(cell, "title", `for ${text.duration(row.since_ms)}`);
}
