// Dialogs that create, configure and delete a topic, and send a record to it.

import { Refused, post } from "../lib/api.js";
import { cli } from "../lib/cli.js";
import { askToken, formDialog, isChanged } from "../lib/dialog.js";
import { h, text as put } from "../lib/dom.js";
import * as text from "../lib/format.js";
import { parsePairs, parseSettings } from "../lib/pairs.js";
import { field, link, select, toast, wholeNumberInput, wholeNumberOf } from "../lib/parts.js";

/** @import { Config } from "./settings.js" */

const MAY_BE_SENT = "No response came from the broker. It may have been sent: search for the record before you send it again.";

/**
 * @param {string} topic
 * @param {string} verb
 * @param {object} body
 */
const change = (topic, verb, body) => post(["topics", topic, verb], body, askToken);

/** @param {string} words */
const note = (words) => h("p", { class: "quiet" }, words);

export function createDialog() {
  const name = h("input", { required: true, autocomplete: "off", spellcheck: "false", class: "wide" });
  const partitions = wholeNumberInput({ min: 1, placeholder: "default", class: "small" });
  const settings = h("textarea", { rows: 3, spellcheck: "false", placeholder: "retention.ms=86400000\ncleanup.policy=compact" });
  const body = () => ({ partitions: wholeNumberOf(partitions), configs: parseSettings(settings.value) });
  formDialog({
    title: "Create a topic",
    content: [h("div", { class: "fields" }, field("Name", name), field("Partitions", partitions)), field("Settings, one NAME=VALUE per line", settings)],
    verb: "Create",
    command: () => cli.create(name.value.trim() || "NAME", body()),
    async submit({ isOpen }) {
      const topic = name.value.trim();
      // The browser would drop these from the path before the broker can reject them.
      if (/^\.{0,2}$/.test(topic)) throw new Error(`"${topic}" is not a valid topic name`);
      await change(topic, "create", body());
      toast(`Created topic ${topic}.`);
      if (isOpen()) location.hash = link.topic(topic);
    },
  });
}

/**
 * @param {string} topic
 * @param {Config[]} configs
 * @param {string} first The name of the setting that is selected at first.
 * @param {() => void} done
 */
export function settingDialog(topic, configs, first, done) {
  const name = select(configs.map((one) => [one.name, one.name]));
  const value = h("input", { autocomplete: "off", spellcheck: "false" });
  const unset = h("input", { type: "checkbox" });
  const doc = note("");
  const body = () => (unset.checked ? { unset: [name.value] } : { set: { [name.value]: value.value.trim() } });
  /** Whether the user has typed the broker's value again, which makes it the topic's own. */
  let isRetyped = false;
  const choose = () => {
    const config = configs.find((one) => one.name === name.value);
    value.value = value.defaultValue = config?.value ?? "";
    isRetyped = false;
    unset.checked = value.disabled = false;
    unset.disabled = config?.source !== "topic";
    put(doc, config?.doc ?? "");
  };
  name.value = first;
  name.addEventListener("input", choose);
  unset.addEventListener("input", () => (value.disabled = unset.checked));
  value.addEventListener("input", () => (isRetyped = unset.disabled));
  choose();
  formDialog({
    title: `Change a setting of ${topic}`,
    content: [field("Setting", name), doc, field("Value", value), h("label", {}, unset, "Remove the topic's value, and use the broker's")],
    verb: "Save",
    ready: () => unset.checked || isChanged(value) || isRetyped,
    command: () => cli.configure(topic, body()),
    async submit() {
      await change(topic, "configure", body());
      toast(`Changed ${name.value} of ${topic}.`);
      done();
    },
  });
}

/**
 * @param {string} topic
 * @param {number} current
 * @param {() => void} done
 */
export function partitionsDialog(topic, current, done) {
  const count = wholeNumberInput({ min: current + 1, value: current + 1, required: true, class: "small" });
  formDialog({
    title: `Add partitions to ${topic}`,
    content: [
      note(`The topic has ${text.plural(current, "partition")}. Partitions cannot be removed. Existing records stay where they are, and many keys will map to another partition, so their old and new records may be processed out of order.`),
      field("New partition count", count),
    ],
    verb: "Add",
    command: () => cli.addPartitions(topic, wholeNumberOf(count)),
    async submit() {
      await change(topic, "partitions", { count: wholeNumberOf(count) });
      toast(`${topic} now has ${wholeNumberOf(count)} partitions.`);
      done();
    },
  });
}

/** @param {{ topic: string, id: string, readers: unknown[], readers_left_out: number, has_hidden_groups: boolean }} described */
export function deleteDialog({ topic, id, readers, readers_left_out, has_hidden_groups }) {
  const name = h("input", { autocomplete: "off", spellcheck: "false" });
  const groups = readers.length + readers_left_out;
  const owners = [groups > 0 && text.plural(groups, "group"), has_hidden_groups && "any group that reads it and that you may not see"].filter(Boolean);
  const offsets = owners.length > 0 ? `, and the committed offsets of ${owners.join(" and of ")}` : "";
  formDialog({
    title: `Delete ${topic}`,
    content: [h("p", {}, `This deletes the topic with all its records${offsets}. It cannot be undone.`), field("Type the topic's name to confirm", name)],
    verb: "Delete",
    confirmed: () => name.value === topic,
    command: () => cli.deleteTopic(topic),
    async submit({ isOpen }) {
      await change(topic, "delete", { id });
      toast(`Deleted topic ${topic}.`);
      if (isOpen()) location.hash = "#/";
    },
  });
}

/**
 * @param {string} topic
 * @param {number} partitions
 * @param {() => void} done
 */
export function produceDialog(topic, partitions, done) {
  const key = h("input", { placeholder: "no key", autocomplete: "off", spellcheck: "false", class: "wide" });
  const partition = wholeNumberInput({ min: 0, max: partitions - 1, placeholder: "by key", class: "small" });
  const value = h("textarea", { rows: 6, spellcheck: "false" });
  const tombstone = h("input", { type: "checkbox" });
  const headers = h("textarea", { rows: 2, spellcheck: "false" });
  tombstone.addEventListener("input", () => (value.disabled = tombstone.checked));
  formDialog({
    title: `Send a record to ${topic}`,
    content: [
      h("div", { class: "fields" }, field("Key", key), field("Partition", partition)),
      field("Value", value),
      h("label", {}, tombstone, "Tombstone (null)"),
      field("Headers, one NAME=VALUE per line", headers),
    ],
    verb: "Send",
    async submit() {
      const sent = await change(topic, "produce", {
        partition: wholeNumberOf(partition),
        key: key.value === "" ? null : key.value,
        value: tombstone.checked ? null : value.value,
        headers: parsePairs(headers.value).map(([name, text]) => ({ name, value: text })),
      }).catch((error) => {
        if (!(error instanceof Refused && error.code === "unconfirmed")) throw error;
        done();
        throw new Error(MAY_BE_SENT);
      });
      const where = `${topic}-${sent.partition}`;
      toast(sent.offset == null ? `Sent to ${where}; queue mode stored it in a queue that is in use.` : `Sent to ${where} at offset ${text.count(sent.offset)}.`);
      done();
    },
  });
}
