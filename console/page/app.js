// The page: what is known of the broker, which view shows it, and the keys that lead there.

import { get, nameProblem, outage, session } from "./lib/api.js";
import { bootstrapOf, target } from "./lib/cli.js";
import { merge } from "./lib/decisions.js";
import { leavePage } from "./lib/dialog.js";
import { attribute, children, h, text as put, visible } from "./lib/dom.js";
import { parseLink } from "./lib/links.js";
import { Live } from "./lib/live.js";
import { problemView, toast } from "./lib/parts.js";
import { upstream } from "./lib/upstream.js";
import { brokerView } from "./views/broker.js";
import { decisionsView } from "./views/decisions.js";
import { groupView } from "./views/group.js";
import { help } from "./views/help.js";
import { nodesView } from "./views/nodes.js";
import { overview } from "./views/overview.js";
import { recordView } from "./views/record.js";
import { topicView } from "./views/topic.js";

/** Values of the small lines in the overview. */
const RATES_KEPT = 120;

/** How long the typing pauses before the broker is asked, milliseconds. */
const SEARCH_PAUSE_MS = 250;

/** How often a node in upstream mode is asked for its role and for the other nodes. */
const CLUSTER_EVERY_MS = 2000;

/** How long the first view waits to learn whether the broker is such a node. */
const START_WAIT_MS = 1000;

const THEMES = ["auto", "light", "dark"];

const state = { overview: null, group: null, gone: false, decisions: [], rates: [], filter: "", typed: "", found: null };

/** How far the broker's clock is ahead of the browser's. */
let ahead = 0;
let view = null;
let drawing = false;
let searching = null;
let isSearching = false;
let explained = false;
let isUpstream = false;
let hasReadBroker = false;

const app = {
  /** The time by the broker's clock. */
  now: () => Date.now() + ahead,
  refresh: () => draw(),
  topics: () => state.overview?.topics.map((row) => row.topic) ?? [],
};

const live = new Live({
  status(now) {
    showStatus({ open: "live", waiting: "connecting", lost: "no connection" }[now], now);
    if (now === "open") explained = false;
    if (now === "open" && !hasReadBroker) readBroker();
    if (now === "lost") get(["decisions"], { group: view?.watch?.group, limit: 1 }).catch(explain);
  },
  overview(news) {
    ahead = news.time_ms - Date.now();
    state.overview = withOutlooks(news);
    target.bootstrap ??= bootstrapOf(news.login_listeners ?? [], location.hostname);
    state.rates.push({ in: news.totals.in_rate ?? 0, out: news.totals.out_rate ?? 0 });
    if (state.rates.length > RATES_KEPT) state.rates.shift();
    put(version, `${news.version} · node ${news.node_id}${upstream.cluster ? ` · shard ${upstream.cluster.shard}` : ""}`);
    attribute(version, "title", `cluster ${news.cluster_id}`);
    searchBeyond();
    draw();
  },
  group(news) {
    if (news.group !== view?.watch?.group) return;
    state.group = news;
    state.gone = false;
    view.group(news);
    draw();
  },
  health: (news) => view?.health?.(news),
  lag: (news) => view?.lag?.(news),
  gone() {
    state.group = null;
    state.gone = true;
    draw();
  },
  decisions(news) {
    state.decisions = merge(state.decisions, news.decisions);
    draw();
  },
});

/** What the status says while the node is ready. */
let connection = { words: "connecting", kind: "waiting" };

function showStatus(words, kind) {
  connection = { words, kind };
  put(status, upstream.outage ? "not ready" : words);
  attribute(status, "class", `live ${upstream.outage ? "lost" : kind === "open" ? "" : kind}`);
}

/** Shows on every page why a node is not ready. That needs no permission, and no login that Kafka would have to confirm. */
async function readOutage() {
  upstream.outage = await outage();
  put(unready, upstream.outage ? `This node is not ready: ${upstream.outage}.` : "");
  unready.hidden = !upstream.outage;
  showStatus(connection.words, connection.kind);
}

/** Learns the broker's mode, and the listener that copied commands name. If that fails, the next stream that opens tries again. */
async function readBroker() {
  try {
    const broker = await get(["broker"]);
    hasReadBroker = true;
    target.bootstrap = bootstrapOf(broker.listeners, location.hostname);
    if (broker.durability === "upstream") await enterUpstream();
  } catch (error) {
    if (error.code === "standby") await enterUpstream();
    if (error.status !== 403) return;
    upstream.role = await session.role().catch(() => upstream.role);
    if (upstream.role) await enterUpstream(false);
  }
}

async function enterUpstream(seesCluster = true) {
  if (isUpstream) return;
  isUpstream = true;
  await followCluster(seesCluster);
}

/** Reads the nodes and the readiness now and from now on, and changes the view when this node's role changes. */
async function followCluster(seesCluster) {
  // First, since a request with a login may wait long for a Kafka that is down.
  await readOutage();
  const cluster = seesCluster ? await get(["cluster"]).catch(explain) : null;
  setTimeout(() => followCluster(seesCluster), CLUSTER_EVERY_MS);
  const role = cluster?.role ?? (await session.role().catch(() => null)) ?? upstream.role;
  const hasChanged = role !== upstream.role;
  const isLost = seesCluster && !cluster;
  Object.assign(upstream, { role, cluster: cluster ?? upstream.cluster });
  if (role === "standby") showStatus(isLost ? "no connection" : "standby", isLost ? "lost" : "waiting");
  if (hasChanged && view) go();
  else draw();
}

/** A stream does not say why it was rejected; another request does, and leads to the login page if the session is over. */
function explain(error) {
  if (error.code === "standby") enterUpstream();
  if (error.status !== 403 || explained) return;
  explained = true;
  toast(error.message, "bad");
}

/** Draws once for all that came meanwhile. */
function draw() {
  if (drawing) return;
  drawing = true;
  requestAnimationFrame(() => {
    drawing = false;
    view?.update(state);
  });
}

function route() {
  const { parts: [kind, known, partition, offset], query } = parseLink(location.hash);
  if (upstream.role === "standby" || (kind === "nodes" && upstream.role)) return nodesView();
  if (nameProblem(known)) return problemView(known, nameProblem(known));
  if (kind === "groups" && known) return groupView(app, known);
  if (kind === "topics" && known) return offset ? recordView(known, partition, offset) : topicView(app, known, query);
  if (kind === "broker") return brokerView();
  return kind === "decisions" ? decisionsView() : overview(app);
}

function go() {
  leavePage();
  view?.close?.();
  Object.assign(state, { group: null, gone: false, decisions: [] });
  view = route();
  children(document.getElementById("main"), [unready, ...view.element]);
  document.title = `${visible(view.title)} · Anabranch`;
  const isStandby = upstream.role === "standby";
  const here = isStandby ? "nodes" : (location.hash.split("/")[1] ?? "");
  for (const [hash, anchor] of links) {
    attribute(anchor, "aria-current", hash === here ? "page" : null);
    anchor.hidden = hash === "nodes" ? !upstream.role : isStandby;
  }
  search.hidden = version.hidden = isStandby;
  if (isStandby) live.close();
  else live.watch(view.watch ?? {});
  window.scrollTo(0, 0);
  view.update(state);
}

const links = [["", "Overview"], ["decisions", "Decisions"], ["broker", "Broker"], ["nodes", "Nodes"]].map(([hash, words]) => {
  return [hash, h("a", { href: `#/${hash}`, hidden: hash === "nodes" }, words)];
});
const status = h("span", { class: "live waiting", role: "status" }, "connecting");
const unready = h("p", { class: "notice problem", role: "alert", hidden: true });
const version = h("span", { class: "quiet version" });
/** Returns an overview whose rows of groups have their suspensions, drain times and gains. */
function withOutlooks(all) {
  const outlooks = new Map(Object.entries(all.group_outlooks ?? {}));
  const gains = new Map(Object.entries(all.gains ?? {}));
  return { ...all, groups: all.groups.map((row) => ({ ...row, ...outlooks.get(row.group), gain: gains.get(row.group) })) };
}

/** Asks for the matching rows if the overview leaves some out: after each overview, and once the typing has paused. */
async function searchBeyond() {
  const { overview: all, typed } = state;
  if (!all || typed === "" || all.groups_left_out + all.topics_left_out === 0) state.found = null;
  else if (!isSearching && view?.searches) {
    isSearching = true;
    // The next overview tries again.
    const found = await get(["overview"], { contains: typed }).catch(() => null);
    isSearching = false;
    if (found && typed === state.typed) state.found = withOutlooks(found);
    draw();
  }
}

const search = h("input", {
  type: "search",
  placeholder: "Search groups and topics",
  "aria-label": "Search groups and topics",
  on: {
    input: () => {
      state.typed = search.value.trim();
      state.filter = state.typed.toLowerCase();
      state.found = null;
      const local = ["", "decisions"].includes(location.hash.split("/")[1] ?? "");
      if (!local) location.hash = "#/";
      clearTimeout(searching);
      searching = setTimeout(searchBeyond, SEARCH_PAUSE_MS);
      draw();
    },
  },
});
const theme = h("button", { class: "action small", type: "button", on: { click: () => nextTheme() } });

function nextTheme() {
  setTheme(THEMES[(THEMES.indexOf(currentTheme()) + 1) % THEMES.length]);
  draw();
}

function currentTheme() {
  const kept = localStorage.getItem("anabranch-theme");
  return THEMES.includes(kept) ? kept : "auto";
}

function setTheme(name) {
  localStorage.setItem("anabranch-theme", name);
  attribute(document.documentElement, "data-theme", name === "auto" ? null : name);
  put(theme, `Theme: ${name}`);
}

const keys = {
  "/": () => search.focus(),
  o: () => (location.hash = "#/"),
  d: () => (location.hash = "#/decisions"),
  b: () => (location.hash = "#/broker"),
  n: () => upstream.role && (location.hash = "#/nodes"),
  t: () => nextTheme(),
  "?": () => help(),
};

document.addEventListener("keydown", (event) => {
  if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog")) return;
  if (event.key === "Escape" && event.target === search) {
    search.value = "";
    search.dispatchEvent(new Event("input"));
    return search.blur();
  }
  if (event.target.closest("input, select, textarea")) return;
  const act = keys[event.key];
  if (!act) return;
  event.preventDefault();
  act();
});

window.addEventListener("unhandledrejection", (event) => toast(String(event.reason?.message ?? event.reason), "bad"));

document.getElementById("top").append(
  h("a", { class: "brand", href: "#/" }, h("img", { src: "/console/icon.svg", alt: "" }), "Anabranch"),
  h("nav", { "aria-label": "Pages" }, links.map(([, anchor]) => anchor)),
  h("span", { class: "search" }, search),
  h("span", { class: "space" }),
  status,
  version,
  theme,
  h("button", { class: "action small", type: "button", "aria-label": "Help", on: { click: () => help() } }, "?"),
);
// The fragment of the address is the route, so the link must not change it.
document.querySelector(".skip").addEventListener("click", (event) => {
  event.preventDefault();
  document.getElementById("main").focus();
});
target.admin = location.origin;
setTheme(currentTheme());
await Promise.race([readBroker(), new Promise((resolve) => setTimeout(resolve, START_WAIT_MS))]);
window.addEventListener("hashchange", go);
go();

const user = await session.user();
if (user) theme.before(h("button", { class: "action small", type: "button", on: { click: () => session.logOut() } }, `Log out ${user}`));
