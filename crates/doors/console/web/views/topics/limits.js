// The limits of a topic: their text in a form, and their defaults.

import { DURATIONS, SIZES, exact, ifValid, parseDuration, parseSize } from "../../text/units.js";

/** The stored value that lifts a retention limit, even if the node has a default. */
const UNLIMITED = Number.MAX_SAFE_INTEGER;
const NO_LIMIT = "no limit";

export const POLICIES = { limits: "Delete at the limits", consumed: "Delete when consumed" };

/** The hints of the settings whose meaning depends on the retention policy. @type {Record<keyof typeof POLICIES, Record<string, string>>} */
export const POLICY_HINTS = {
	limits: {
		retention_policy: "Deletes old messages, read or not.",
		retention_ms: 'Such as 12h, 7d or "no limit".',
		retention_bytes: 'Per partition, such as 10GiB or "no limit".',
	},
	consumed: {
		retention_policy: "Deletes what all groups and queues have finished. Excludes compaction.",
		retention_ms: "Finished messages stay this long, while there is room.",
		retention_bytes: "Per partition. A full one refuses publishes.",
	},
};

/** @typedef {"retention_ms" | "retention_bytes" | "segment_bytes" | "max_message_bytes"} Limit */

/** @param {string} name @returns {name is Limit} */
export const isLimit = (name) => /_(ms|bytes)$/.test(name);

/** @param {string} name */
const isRetention = (name) => name.startsWith("retention_");

/** @param {Limit} name @param {number} value */
export const limitText = (name, value) =>
	isRetention(name) && value >= UNLIMITED ? NO_LIMIT : exact(value, name.endsWith("_ms") ? DURATIONS : SIZES);

/** Returns undefined for an empty field. @param {Limit} name @param {string} text @param {string} label */
export function parseLimit(name, text, label) {
	if (isRetention(name) && text.trim().toLowerCase() === NO_LIMIT) return UNLIMITED;
	return (name.endsWith("_ms") ? parseDuration : parseSize)(text, label);
}

/**
 * Returns the limit of a topic that does not set it, or undefined if the API does not reveal it to this user.
 * @param {Limit} name @param {Api.Status | undefined} status @param {Api.Topic} [topic]
 */
function defaultLimit(name, status, topic) {
	if (topic && topic.config[name] === undefined) return topic.effective[name] ?? UNLIMITED;
	if (!status) return undefined;
	const prefix = `${name.replace(/_ms$/, "").replaceAll("_", "-")}=`;
	const option = status.shared_settings?.find((it) => it.startsWith(prefix));
	if (option) return ifValid(() => parseLimit(name, option.slice(prefix.length), name));
	return isRetention(name) ? UNLIMITED : undefined;
}

/** Returns the placeholder of an empty field. @type {(...args: Parameters<typeof defaultLimit>) => string} */
export function defaultText(name, status, topic) {
	const value = defaultLimit(name, status, topic);
	return value === undefined ? "default" : `default: ${limitText(name, value)}`;
}
