// The tenant with most of a group's backlog: when to ask the broker for it, and the command that goes with it.

import { cli } from "./cli.js";

/**
 * @typedef {{ topic: string, order_by: string, accept: string[], sentences: string[] }} Tenant
 * @typedef {{ unread: number, enabled?: boolean, deferral?: object, apart?: object }} Backlog The part of a group's health that decides.
 */

/** The broker names no tenant in a shorter backlog. */
const UNREAD_MIN = 500;

/** The broker reads a sample of the records for each request, so an open page asks only so often. */
const INTERVAL_MS = 60_000;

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
 * @param {string} group
 * @param {Tenant} tenant
 * @returns {string}
 */
export const tenantCommand = (group, { order_by, accept }) => cli.enable(group, { order_by, keepers: 1, accept: accept.length > 0 ? accept : undefined });
