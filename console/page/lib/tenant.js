// The tenant with most of a group's backlog: when to ask the broker for it, and the command that goes with it.

import { cli } from "./cli.js";

/**
 * @typedef {{ topic: string, order_by: string, accept: string[], sentences: string[] }} Tenant
 * @typedef {{ unread: number, enabled?: boolean, deferral?: object, apart?: object, ordering?: string[] }} Backlog The part of a group's health that decides.
 */

/** The broker names no tenant in a shorter backlog. */
const UNREAD_MIN = 500;

/** The broker reads a sample of the records for each request, so an open page asks only so often. */
const INTERVAL_MS = 60_000;

/** The characters of a key that a row shows. */
const LABEL_MAX = 80;

/**
 * Returns whether a group may have such a tenant. A share group has no `enabled`, and another ordering key would cancel a deferral.
 * What is set apart has its own sentences.
 * @param {Backlog} health
 * @returns {boolean}
 */
export const mayHaveTenant = (health) => health.unread >= UNREAD_MIN && health.enabled != null && !health.deferral && !health.apart;

/**
 * @param {number | null} askedMs When the page asked last; null if it has not.
 * @param {number} nowMs
 * @returns {boolean}
 */
export const isSampleDue = (askedMs, nowMs) => askedMs == null || nowMs - askedMs >= INTERVAL_MS;

/**
 * Returns a text that changes with a group's ordering keys, and not with its figures.
 * @param {{ ordering?: string[] } | null} health
 * @returns {string | undefined}
 */
export const orderOf = (health) => health?.ordering?.[0];

/**
 * Returns the keys that get buttons for a brake, in a stable order: those with a tenth of the records that are set apart and flow.
 * @param {import("./apart.js").Apart | undefined} apart
 * @returns {string[]}
 */
export function loudestKeys(apart) {
  const large = apart?.keys.filter(({ state, records }) => state !== "suspended" && records > apart.slowed_records / 10) ?? [];
  return large.flatMap(({ key }) => brakeKey(key) ?? []).sort();
}

/**
 * Returns a key as a brake takes it; null if the page does not have all of it.
 * @param {{ text: string, hex?: boolean, cut?: boolean } | null} key
 * @returns {string | null}
 */
export function brakeKey(key) {
  if (!key || key.cut || key.text === "") return null;
  if (key.hex) return `0x${key.text}`;
  // The broker would read such a text as bytes, and a field drops line breaks.
  if (!/^0x|\p{Cc}/iu.test(key.text)) return key.text;
  return `0x${[...new TextEncoder().encode(key.text)].map((byte) => byte.toString(16).padStart(2, "0")).join("")}`;
}

/**
 * Returns the key of a stall or of a failing record as a brake takes it; null unless the group lets it be suspended.
 * @param {{ key?: { text: string, hex?: boolean, cut?: boolean }, may_suspend_key?: boolean }} record
 * @returns {string | null}
 */
export const suspendableKey = ({ key, may_suspend_key }) => (key && may_suspend_key ? brakeKey(key) : null);

/**
 * Returns a key as a row shows it: as a brake takes it, and shortened.
 * @param {{ text: string, hex?: boolean, cut?: boolean }} key
 * @returns {string}
 */
export function keyLabel(key) {
  const characters = [...(brakeKey({ ...key, cut: false }) ?? '""')];
  return characters.length > LABEL_MAX || key.cut ? `${characters.slice(0, LABEL_MAX).join("")}…` : characters.join("");
}

/**
 * @param {string} group
 * @param {Tenant} tenant
 * @returns {string}
 */
export const tenantCommand = (group, { order_by, accept }) => cli.enable(group, { order_by, keepers: 1, accept: accept.length > 0 ? accept : undefined });
