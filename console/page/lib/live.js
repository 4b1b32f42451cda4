// The broker as it changes: a stream of events, opened anew when another group is looked at.
//
// A browser has six connections to a host for all its tabs. So only the tab that was used last keeps its stream. The
// others take turns: each reads one round of events, and closes the stream for a while.

import { path } from "./api.js";

const RETRY_MS = 3000;

/** The pause between two turns. */
const TURN_MS = 2000;

/** The broker sends an overview every second. A stream that has none for so long is broken. */
const SILENCE_MS = 15_000;

export class Live {
  #source = null;
  /** Opens the next stream, or gives up a silent one. */
  #timer = null;
  #query = {};
  #listeners;
  #status = null;
  #keepsStream = false;
  #tabs = new BroadcastChannel("anabranch-stream");

  /** `listeners`: overview, group, health, lag, gone, decisions, and status("open" | "waiting" | "lost"). */
  constructor(listeners) {
    this.#listeners = listeners;
    this.#tabs.onmessage = () => (this.#keepsStream = false);
    window.addEventListener("focus", () => this.#claim());
    document.addEventListener("visibilitychange", () => this.#claim());
  }

  /** Watches that; `group` may be null. */
  watch(query) {
    this.#query = query;
    this.#claim();
    this.#open();
  }

  /** Ends the stream until the next `watch`. */
  close() {
    this.#status = null;
    this.#end();
  }

  /** A hidden tab claims nothing: the browser may freeze it, and it would not hear of the next claim. */
  #claim() {
    this.#keepsStream = !document.hidden;
    if (this.#keepsStream) this.#tabs.postMessage(null);
  }

  #end() {
    clearTimeout(this.#timer);
    this.#source?.close();
  }

  #openAfter(ms) {
    this.#end();
    this.#timer = setTimeout(() => this.#open(), ms);
  }

  #report(status) {
    if (status === "open" && this.#status === "open") return;
    this.#status = status;
    this.#listeners.status(status);
  }

  #lose() {
    this.#openAfter(RETRY_MS);
    this.#report("lost");
  }

  #awaitOverview() {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(() => this.#lose(), SILENCE_MS);
  }

  #open() {
    this.#end();
    const source = new EventSource(path(["events"], this.#query));
    this.#source = source;
    this.#awaitOverview();
    source.onopen = () => this.#report("open");
    // The browser connects again by itself when the stream breaks, but not when the broker rejects it.
    source.onerror = () => (source.readyState === EventSource.CLOSED ? this.#lose() : this.#report("waiting"));
    // A round begins with the overview. It may lack its last event, as for a group that does not exist.
    const last = this.#query.group == null ? "decisions" : "lag";
    let rounds = 0;
    for (const name of ["overview", "group", "gone", "health", "lag", "decisions"]) {
      source.addEventListener(name, (event) => {
        if (name === "overview") {
          rounds += 1;
          this.#awaitOverview();
        }
        if (!this.#keepsStream && (name === last || rounds > 1)) this.#openAfter(TURN_MS);
        this.#listeners[name](JSON.parse(event.data));
      });
    }
  }
}
