// One group: the picture of who reads what, and why.

import { cli } from "../lib/cli.js";
import { APART_TILES, apartTiles } from "../lib/apart.js";
import { hasKeepers, keeperIds, lagTiles } from "../lib/deferral.js";
import { attribute, h, text as put } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { loads as loadsOf } from "../lib/load.js";
import { Owners } from "../lib/owners.js";
import { badge, button, copyButton, panel, tiles } from "../lib/parts.js";
import { readers, unread } from "../lib/slots.js";
import { canResume, orderBadge, statusBadge, statusText, suspension } from "../lib/status.js";
import { orderOf } from "../lib/tenant.js";
import { isHeld, upstream } from "../lib/upstream.js";
import { orderDialog, resetDialog, setPaused } from "./actions.js";
import { brakesPanel, continueDialog, limitDialog, suspendDialog, suspensions } from "./brakes.js";
import { checklistDialog } from "./checklist.js";
import { decisionList } from "./decisions.js";
import { cancelDeferralDialog, deferDialog } from "./deferral.js";
import { eventsPanel } from "./events.js";
import { healthBanner, putWithCode } from "./health.js";
import { historyPanel } from "./history.js";
import { lagPanel } from "./lag.js";
import { memberTable } from "./members.js";
import { offsetsPanel } from "./offsets.js";
import { pictures } from "./partitions.js";
import { releaseDialog } from "./release.js";
import { shareGroupPanels } from "./share_group.js";

/** The most partitions that have a picture. */
const PICTURES = 16;

const LAG_AND_UNREAD =
  "Lag can be higher than unread while a partition is split: its committed offset is that of the slowest member, so lag also counts " +
  "records that the other members have already processed.";

const LAG_WHILE_DEFERRING =
  "Lag counts from the oldest record of the backlog, so it includes new records that are done. It falls all at once when the deferral ends.";

const LAG_WHILE_APART = "Lag counts from the oldest record of a key that is set apart, so it includes records of quiet keys that are done.";

const IN_KAFKA = "The group has no members here, so these are its offsets in Kafka. “anabranch group reset” changes them.";

export function groupView(app, name) {
  const owners = new Owners();
  const badges = h("span", { class: "badges" });
  const about = h("p", { class: "about quiet" });
  const buttons = actions(app, name, owners);
  const heading = h("div", { class: "heading" }, h("h1", {}, name), badges, buttons.element);
  const [banner, lag, shared] = [healthBanner(name), lagPanel(), shareGroupPanels(name)];
  const braked = brakesPanel(name);
  let health = null;
  const sums = tiles(["Lag", "Unread", "New records", "Backlog", ...APART_TILES, "Drain", "Out", "Members", "Partitions", "In transit"]);
  sums.hide(["New records", "Backlog", ...APART_TILES]);
  const explanation = h("p", { class: "explanation", hidden: true }, LAG_AND_UNREAD);
  const summary = h("div", { class: "panel summary" }, sums.element, explanation);
  const picture = panel("Who reads what", { command: () => cli.group(name), tall: true });
  picture.body.className = "tall short";
  const bands = pictures();
  picture.body.append(bands.element);
  const members = panel("Members", { command: () => cli.members(name), scroll: true });
  const memberRows = memberTable();
  members.body.append(memberRows.element);
  const past = historyPanel(name, () => draw());
  const refusals = h("input", { type: "checkbox", checked: true, on: { change: () => draw() } });
  const decided = panel("Decisions", { command: () => cli.decisions(name), actions: [h("label", {}, refusals, "refusals")], tall: true });
  decided.body.className = "tall";
  const list = decisionList({ max: 100, name: (id) => owners.name(id), ids: () => owners.ids() });
  decided.body.append(list.element);
  const events = eventsPanel(name);
  const offsets = offsetsPanel(name, owners, () => draw());
  const columns = h("div", { class: "columns" }, h("div", { class: "stack" }, picture.element, offsets.element, members.element), h("div", { class: "stack" }, past.element, decided.element));
  let state = null;
  /** The group as it was seen last. */
  let last = null;

  function draw() {
    if (!state) return;
    // What was seen last of a group that is gone: whoever watched it wants to look at how it was.
    const isOver = isNobody() && last != null && !upstream.role;
    const group = isOver ? last : state.group;
    const listed = state.overview?.groups.find((one) => one.group === name);
    const row = listed ?? kafkaRow();
    const wanted = refusals.checked ? state.decisions : state.decisions.filter((one) => one.outcome !== "refused");
    list.update(wanted);
    decided.note(text.count(wanted.length));
    banner.element.hidden = !health || isNobody();
    shared.show(isNobody() ? undefined : health?.share_group);
    columns.hidden = summary.hidden = lag.element.hidden = !group && !(row && state.gone);
    picture.element.hidden = members.element.hidden = past.element.hidden = !group;
    explanation.hidden = !group?.partitions.some((one) => one.form === "divided");
    put(explanation, health?.deferral ? LAG_WHILE_DEFERRING : health?.apart?.keepers.length ? LAG_WHILE_APART : LAG_AND_UNREAD);
    sums.hide(["New records", "Backlog"], !health?.deferral);
    if (health?.deferral) for (const tile of lagTiles(health.deferral)) sums.set(...tile);
    const apart = apartTiles(health?.apart);
    for (const name of APART_TILES) sums.hide([name], !apart.some(([shown]) => shown === name));
    for (const tile of apart) sums.set(...tile);
    buttons.element.hidden = isNobody() || isOnKafka();
    if (isOnKafka()) lag.element.hidden = true;
    decided.element.hidden = isOnKafka();
    if (group || row || isNobody()) events.show({ isGone: !group && !listed, isShareGroup: row?.kind === "Share", order: orderOf(health) });
    buttons.showCustody(health?.custody);
    buttons.showBrakes(health);
    braked.show(health?.brakes);
    if (!group) return rowOnly(row);
    // A topic that is deleted just before its group would leave nothing to show.
    if (!last || group.partitions.length > 0) last = group;
    const loads = loadsOf(group);
    head(badges, about, group, suspension(suspensionOf(health)));
    buttons.show(group, group.members.length);
    showLag(offsets.update(group.partitions, row?.partitions ?? 0));
    numbers(sums, group, row, health);
    const shown = pictured(group.partitions);
    picture.element.hidden = past.element.hidden = shown.length === 0;
    picture.note(shown.length < group.partitions.length ? `${shown.length} of ${text.count(group.partitions.length)} partitions` : "");
    bands.update(shown, owners, health?.stalls ?? []);
    memberRows.update(group, owners, loads, keeperIds(health));
    past.update({ now: app.now(), owners, decisions: state.decisions });
    if (isOver) over();
    else if (upstream.role && group.members.length === 0) put(about, `${IN_KAFKA} ${statusText(group)}`);
  }

  function showLag({ lag, unread }) {
    sums.set("Lag", text.count(lag), "as Kafka counts it");
    sums.set("Unread", text.count(unread), "not yet processed");
  }

  function over() {
    badges.dataset.words = "gone";
    badges.replaceChildren(badge("gone", "warn"));
    put(about, "The group no longer exists: it was deleted, or its offsets expired. This is its last known state.");
  }

  /** Whether there is no group of this name: not only none that the broker assigns. */
  function isNobody() {
    if (!isUnlisted()) return false;
    return upstream.role ? !offsets.lookUp().found : state.overview.groups_left_out === 0;
  }

  function isUnlisted() {
    return state.gone && state.overview != null && !state.overview.groups.some((one) => one.group === name);
  }

  /** Whether a node shows a group that does not use it. */
  function isOnKafka() {
    return health?.condition === "on-kafka";
  }

  /** Returns a row for a group that a node does not list, from what Kafka says of it. */
  function kafkaRow() {
    const found = upstream.role && isUnlisted() ? offsets.lookUp().found : null;
    return found ? { state: found.state, members: found.members, partitions: found.places.length } : undefined;
  }

  function shareGroup(row) {
    columns.hidden = buttons.element.hidden = true;
    badges.replaceChildren(badge(row.state), badge("share group", "accent"));
    put(about, "Its members lock and acknowledge single records.");
    sums.hide(["Unread", "In transit"]);
    sums.set("Lag", text.count(row.lag), "unfinished records");
    sums.set("Drain", text.drain(row));
    sums.set("Out", text.rate(row.out_rate));
    sums.set("Members", text.count(row.members));
    sums.set("Partitions", text.count(row.partitions));
  }

  /** A group that the broker does not assign: what is known of it all the same. */
  function rowOnly(row) {
    if (isNobody()) {
      badges.dataset.words = "";
      badges.replaceChildren();
      if (upstream.role) putWithCode(about, offsets.lookUp().problem ?? "Asking Kafka…");
      else put(about, `There is no group "${name}": it has no members and no committed offsets.`);
    }
    if (!row || !state.gone) return;
    badges.dataset.words = row.state;
    if (row.kind === "Share") return shareGroup(row);
    badges.replaceChildren(row.suspended ? badge(suspension(row), "warn") : badge(row.state), row.order ? badge(...orderBadge(row.order)) : "");
    put(about, row.members > 0 && !isOnKafka() ? "Its members assign the partitions themselves, so the broker does not know their owners." : "");
    // The overview may lack offsets that Kafka has.
    showLag(offsets.update([], upstream.role ? Infinity : row.partitions));
    sums.set("Drain", text.drain(row));
    sums.set("Out", text.rate(row.out_rate));
    sums.set("Members", text.count(row.members));
    sums.set("Partitions", text.count(row.partitions));
    sums.set("In transit", "–");
    buttons.show(null, row.members);
    if (upstream.role && row.members === 0 && !isOnKafka()) put(about, IN_KAFKA);
  }

  return {
    title: name,
    element: [heading, banner.element, about, braked.element, summary, lag.element, shared.element, columns, events.element],
    health(news) {
      banner.show((health = news));
      draw();
    },
    lag: (news) => lag.show(news.samples),
    watch: { group: name, bands: 256 },
    group(group) {
      // Before the decisions name any, so that members get the letters that `top` gives them.
      owners.note(group.members);
      past.note(app.now(), pictured(group.partitions));
    },
    update(news) {
      state = news;
      draw();
    },
  };
}

/** Returns the partitions with a picture: those that are split or were counted. */
function pictured(partitions) {
  return partitions.filter((one) => one.bands || one.form === "divided").slice(0, PICTURES);
}

/** Returns a group's suspension as its row in the overview has it. */
function suspensionOf(health) {
  return { suspended: health?.brakes?.suspended, stopping: !health?.brakes?.stopped };
}

function head(badges, about, group, suspended) {
  const parts = [suspended ? [suspended, "warn"] : [group.state, ""], [`${group.protocol} protocol`, ""], orderBadge(group.elastic.order), statusBadge(group.elastic)];
  const words = parts.map(([one]) => one).join("|");
  if (badges.dataset.words !== words) {
    badges.dataset.words = words;
    badges.replaceChildren(...parts.map(([one, tone]) => h("span", { class: `badge ${tone}` }, one)));
  }
  put(about, statusText(group));
}

function numbers(sums, group, row, health) {
  const left = group.partitions.reduce((sum, one) => sum + unread(one), 0);
  const outlook = { unread: left, suspended_records: health?.apart?.suspended_records, failing_records: health?.apart?.failing_records, stalled_ms: row?.stalled_ms, ...suspensionOf(health), drain: health?.drain };
  sums.set("Drain", text.drain(outlook).replace("empty in ", ""), outlook.drain?.empty_in_ms ? "with new records" : "");
  if (left === 0 && group.partitions.some((one) => one.committed < 0 && one.lag > 0)) {
    sums.set("Unread", "–", "no committed offset");
    sums.set("Drain", "–");
  }
  sums.set("Out", text.rate(row?.out_rate));
  const idle = group.members.filter((member) => member.state === "idle").length;
  const stuck = group.members.filter((member) => member.state === "stuck").length;
  sums.set("Members", text.count(group.members.length), [stuck && `${stuck} stuck`, idle && `${idle} idle`].filter(Boolean).join(", "));
  const shared = group.partitions.filter((one) => readers(one) > 1).length;
  sums.set("Partitions", text.count(group.partitions.length), shared > 0 ? `${shared} split` : "");
  const transits = group.partitions.flatMap((one) => one.transits);
  const promised = group.partitions.flatMap((one) => one.loose).filter((one) => one.to != null);
  const moving = [...transits, ...promised].reduce((sum, one) => sum + one.slots, 0);
  const longest = Math.max(0, ...transits.map((one) => one.since_ms));
  sums.set("In transit", moving === 0 ? "–" : text.plural(moving, "slot"), longest === 0 ? "" : `for ${text.duration(longest)}`);
}

function actions(app, name, owners) {
  let group = null;
  let custody;
  let brakes;
  let deferral;
  const limit = button("Limit…", () => limitDialog(name, brakes));
  const suspend = button("Suspend…", () => suspendDialog(name));
  const proceed = button("Continue…", () => continueDialog(name, brakes));
  proceed.hidden = true;
  const defer = button("Defer…", () => deferDialog(name, deferral));
  const cancel = button("Cancel deferral…", () => cancelDeferralDialog(name));
  cancel.hidden = true;
  const checklist = button("Enable…", () => checklistDialog(name));
  const release = button("Release…", () => releaseDialog(name, custody));
  release.hidden = true;
  const split = button("Split…", () => orderDialog(app, name, "split", group, owners));
  const merge = button("Merge…", () => orderDialog(app, name, "merge", group, owners));
  const pause = button("Pause splits", () => setPaused(app, name, !canResume(group.elastic), brakes));
  const reset = button("Reset offsets…", () => resetDialog(app, name));
  reset.hidden = upstream.role != null;
  const copy = copyButton(() => (group ? cli.explain(name) : cli.group(name)));
  return {
    element: h("div", { class: "actions" }, checklist, release, split, merge, pause, limit, suspend, proceed, defer, cancel, reset, copy),
    showBrakes(health) {
      brakes = health?.brakes;
      deferral = health?.deferral;
      limit.disabled = suspend.disabled = defer.disabled = !health;
      put(defer, hasKeepers(deferral) ? "Keepers…" : "Defer…");
      attribute(defer, "title", hasKeepers(deferral) ? "Change the number of members that read new records" : "Read new records first, and the backlog beside them");
      cancel.hidden = !hasKeepers(deferral);
      suspend.hidden = Boolean(brakes?.suspended);
      proceed.hidden = suspensions(brakes).length === 0;
    },
    showCustody(now) {
      custody = now;
      release.hidden = !isHeld(now);
    },
    show(now, members) {
      group = now;
      for (const one of [split, merge]) one.hidden = !now || Boolean(deferral);
      for (const one of [pause, defer]) one.hidden = !now;
      reset.disabled = members > 0 && !brakes?.stopped;
      attribute(reset, "title", reset.disabled ? "Suspend the group, or stop its members first" : null);
      if (!now) return;
      put(pause, canResume(now.elastic) ? "Resume splits" : "Pause splits");
      attribute(pause, "title", canResume(now.elastic) ? "Resume the planner for this group" : "Pause the planner: no splits or merges. Members keep consuming; Suspend stops them");
    },
  };
}
