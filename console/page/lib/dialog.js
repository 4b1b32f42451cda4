// Modal dialogs: the frame, the question for the admin token, and forms that send one admin request.

import { h, text as put } from "./dom.js";
import { say } from "./names.js";
import { button, field } from "./parts.js";

let opened = 0;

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
 * @returns {Promise<string | null>} null if the user cancels
 */
export function askToken() {
  return new Promise((resolve) => {
    const input = h("input", { type: "password", autocomplete: "off", required: true });
    const submit = h("button", { class: "action main", type: "submit" }, "Use token");
    const { dialog, form } = openDialog(
      "Admin token required",
      h("p", {}, "Changes from another machine need the token in the broker's admin.token.file. This tab keeps it until it is closed."),
      field("Token", input),
      h("div", { class: "buttons" }, button("Cancel", () => dialog.close()), submit),
    );
    form.addEventListener("submit", () => resolve(input.value.trim()));
    dialog.addEventListener("close", () => resolve(null));
    input.focus();
  });
}

/**
 * Shows a form. It closes when `submit` succeeds; otherwise it shows the error and keeps what was typed.
 * @param {object} form
 * @param {string} form.title
 * @param {(Node | null)[]} form.content
 * @param {string} form.verb The label of the submit button.
 * @param {() => Promise<void>} form.submit
 * @param {() => string} [form.command] Returns the same request as a command line.
 * @param {() => boolean} [form.confirmed] For a request that cannot be undone: whether the user has confirmed it.
 */
export function formDialog({ title, content, verb, submit, command, confirmed }) {
  const problem = h("p", { class: "problem", role: "alert", hidden: true });
  const line = h("code", { class: "command", hidden: !command });
  const act = h("button", { class: `action ${confirmed ? "risky" : "main"}`, type: "submit" }, verb);
  const buttons = h("div", { class: "buttons" }, button("Cancel", () => dialog.close()), act);
  const { dialog, form } = openDialog(title, ...content, problem, line, buttons);
  let isSending = false;

  function refresh() {
    act.disabled = isSending || confirmed?.() === false;
    try {
      put(line, command?.() ?? "");
    } catch {
      // Half-typed input has no command. Submitting it shows the error.
      put(line, "");
    }
  }

  form.addEventListener("input", () => {
    problem.hidden = true;
    refresh();
  });
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    isSending = true;
    refresh();
    try {
      await submit();
      dialog.close();
    } catch (error) {
      put(problem, /** @type {Error} */ (error).message);
      problem.hidden = false;
    }
    isSending = false;
    refresh();
  });
  refresh();
}
