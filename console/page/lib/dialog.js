// Modal dialogs: the frame, the question for the admin token, and forms that send one admin request.
// A dialog belongs to its page, sends only what was changed, and executes only the plan that it shows.

import { Refused } from "./api.js";
import { h, text as put } from "./dom.js";
import { say } from "./names.js";
import { button, field, toast } from "./parts.js";

/**
 * @typedef {object} Submission A request of a form, while it is under way.
 * @property {() => boolean} isOpen Whether the dialog is still shown.
 * @property {(words: string) => void} waitsFor Says what the request waits for.
 */

/** The pause before a request that a node is not ready for is sent again. */
const RETRY_MS = 1000;

let opened = 0;
let pagesLeft = 0;

/** Closes all dialogs, and voids those that `prepared` is loading for. */
export function leavePage() {
  pagesLeft += 1;
  for (const dialog of document.querySelectorAll("dialog")) dialog.close();
}

/**
 * Waits for what a dialog needs before it opens.
 * @template T
 * @param {Promise<T>} loading
 * @returns {Promise<T | null>} null if the user has left the page, or if it failed, which is then shown
 */
export async function prepared(loading) {
  const before = pagesLeft;
  const loaded = await loading.catch((error) => void toast(error.message, "bad"));
  return before === pagesLeft ? (loaded ?? null) : null;
}

/**
 * Shows a dialog, and removes it when it is closed.
 * @param {string} title
 * @param {...(Node | null)} content
 */
export function openDialog(title, ...content) {
  const id = `dialog-title-${++opened}`;
  const heading = h("h2", { id });
  say(heading, title);
  const form = h("form", { method: "dialog" }, heading, ...content);
  const dialog = h("dialog", { "aria-labelledby": id }, form);
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return { dialog, form };
}

/**
 * Asks for the token that the broker requires from other machines.
 * @param {string} [problem] What was wrong with the last one.
 * @returns {Promise<string | null>} null if the user cancels
 */
export function askToken(problem) {
  return new Promise((resolve) => {
    const input = h("input", { type: "password", autocomplete: "off", required: true });
    const submit = h("button", { class: "action main", type: "submit" }, "Use token");
    const { dialog, form } = openDialog(
      "Admin token required",
      h("p", {}, "Changes from another machine need the token in the broker's admin.token.file. This tab keeps it until it is closed."),
      field("Token", input),
      problem ? h("p", { class: "problem", role: "alert" }, problem) : null,
      h("div", { class: "buttons" }, button("Cancel", () => dialog.close()), submit),
    );
    form.addEventListener("submit", () => resolve(input.value.trim()));
    dialog.addEventListener("close", () => resolve(null));
    input.focus();
  });
}

/**
 * Returns whether the user has changed a field since it was made with its `value`. Others may have changed the broker's
 * value meanwhile, so a request leaves out the fields that were not.
 * @param {HTMLInputElement} input
 */
export function isChanged(input) {
  return input.value.trim() !== input.defaultValue;
}

/**
 * Shows a form. It closes when `submit` succeeds; otherwise it shows the error and keeps what was typed. A request cannot
 * be taken back, so the form is locked meanwhile, and the outcome is reported even if the dialog has been closed.
 * @param {object} form
 * @param {string} form.title
 * @param {(Node | null)[]} form.content
 * @param {string | (() => string)} form.verb The label of the submit button.
 * @param {(submission: Submission) => Promise<void>} form.submit
 * @param {() => string} [form.command] Returns the same request as a command line.
 * @param {() => boolean} [form.ready] Whether there is something to send.
 * @param {() => boolean} [form.confirmed] For a request that cannot be undone: whether the user has confirmed it.
 * @param {Node[]} [form.buttons] Further buttons, before the submit button.
 */
export function formDialog({ title, content, verb, submit, command, ready, confirmed, buttons = [] }) {
  const fields = h("fieldset", {}, ...content);
  const waiting = h("p", { role: "status", hidden: true });
  const problem = h("p", { class: "problem", role: "alert", hidden: true });
  const line = h("code", { class: "command", hidden: !command });
  const cancel = button("Cancel", () => dialog.close());
  const act = h("button", { class: `action ${confirmed ? "risky" : "main"}`, type: "submit" });
  const actions = h("fieldset", {}, ...buttons, act);
  const { dialog, form } = openDialog(title, fields, waiting, problem, line, h("div", { class: "buttons" }, cancel, actions));

  function refresh() {
    act.disabled = ready?.() === false || confirmed?.() === false;
    put(act, typeof verb === "string" ? verb : verb());
    try {
      put(line, command?.() ?? "");
    } catch {
      // Half-typed input has no command. Submitting it shows the error.
      put(line, "");
    }
  }

  /** @param {boolean} isSending */
  function lock(isSending) {
    fields.disabled = actions.disabled = isSending;
    waiting.hidden = true;
    put(cancel, isSending ? "Close" : "Cancel");
  }

  /** @type {Submission} */
  const submission = {
    isOpen: () => dialog.open,
    waitsFor(words) {
      put(waiting, words);
      waiting.hidden = false;
    },
  };

  form.addEventListener("input", () => {
    problem.hidden = true;
    refresh();
  });
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const focused = /** @type {HTMLElement} */ (document.activeElement);
    problem.hidden = true;
    lock(true);
    try {
      await submit(submission);
      dialog.close();
    } catch (error) {
      const { message } = /** @type {Error} */ (error);
      if (!dialog.open) return toast(`${title}: ${message}`, "bad");
      put(problem, message);
      problem.hidden = false;
      lock(false);
      refresh();
      (focused.matches(":disabled") ? cancel : focused).focus();
    }
  });
  refresh();
}

/**
 * Sends a request again for as long as a node is taking the group from Kafka, and the dialog is open.
 * @template T
 * @param {Submission} submission
 * @param {() => Promise<T>} send
 */
export async function whilePending(submission, send) {
  for (;;) {
    try {
      return await send();
    } catch (error) {
      if (!(error instanceof Refused && error.isPending)) throw error;
      submission.waitsFor(`Still waiting, since ${error.message}.`);
      await new Promise((resolve) => { setTimeout(resolve, RETRY_MS); });
      if (!submission.isOpen()) throw new Error(`nothing was done, since ${error.message}`, { cause: error });
    }
  }
}

/**
 * The dry run of a form. `shown` is the plan on the screen with the request that it was made for, or null. Call `discard`
 * or `make` whenever a field changes: a response to an earlier request is then dropped.
 * @template Request, Plan
 * @param {object} steps
 * @param {() => Request} steps.request Reads the fields. May throw.
 * @param {(request: Request) => Promise<Plan>} steps.ask
 * @param {(plan: Plan) => (Node | string)[]} steps.show
 * @param {(message: string) => Node} [steps.showError]
 */
export function dryRun({ request, ask, show, showError = (message) => h("p", { class: "problem" }, message) }) {
  const element = h("div", { class: "result", role: "status" });
  /** @type {{ request: Request, plan: Plan } | null} */
  let shown = null;
  let latest = 0;

  /**
   * @param {typeof shown} now
   * @param {(Node | string)[]} nodes
   */
  function replace(now, nodes) {
    shown = now;
    element.replaceChildren(...nodes);
    // The form looks at its button and its command again.
    element.dispatchEvent(new Event("input", { bubbles: true }));
  }

  return {
    element,
    shown: () => shown,
    /** Returns the plan to execute. */
    agreed() {
      if (!shown) throw new Error("no plan is shown");
      return shown;
    },
    discard() {
      latest += 1;
      replace(null, []);
    },
    /** @param {number} [delayMs] Lets the typing pause first. */
    async make(delayMs = 0) {
      const mine = ++latest;
      replace(null, [h("p", { class: "quiet" }, "Asking for the plan…")]);
      if (delayMs > 0) await new Promise((resolve) => { setTimeout(resolve, delayMs); });
      if (mine !== latest) return;
      try {
        const asked = request();
        const plan = await ask(asked);
        if (mine === latest) replace({ request: asked, plan }, show(plan));
      } catch (error) {
        if (mine === latest) replace(null, [showError(/** @type {Error} */ (error).message)]);
      }
    },
  };
}
