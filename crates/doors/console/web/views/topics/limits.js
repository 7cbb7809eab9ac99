// The limits of a topic: their text in a form, their defaults, and the changes that delete stored messages.

import { DURATIONS, InputError, SIZES, exact, parseDuration, parseSize } from "../../text/units.js";

/** The stored value that lifts a retention limit, even if the node has a default. */
export const UNLIMITED = Number.MAX_SAFE_INTEGER;
const NO_LIMIT = "no limit";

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
export function defaultLimit(name, status, topic) {
	if (topic && topic.config[name] === undefined) return topic.effective[name] ?? UNLIMITED;
	if (!status) return undefined;
	const prefix = `${name.replace(/_ms$/, "").replaceAll("_", "-")}=`;
	const option = status.shared_settings?.find((it) => it.startsWith(prefix));
	if (option) return tryLimit(name, option.slice(prefix.length)) ?? undefined;
	return isRetention(name) ? UNLIMITED : undefined;
}

/** Returns the placeholder of an empty field. @type {(...args: Parameters<typeof defaultLimit>) => string} */
export function defaultText(name, status, topic) {
	const value = defaultLimit(name, status, topic);
	return value === undefined ? "default" : `default: ${limitText(name, value)}`;
}

/**
 * Returns a sentence for each edit under which the topic keeps fewer messages than now.
 * @param {Api.Topic} topic @param {Record<string, string | undefined>} edits @param {Api.Status | undefined} status
 */
export function lossesOf(topic, edits, status) {
	/** @param {Limit} name @param {string} subject */
	function shrinks(name, subject) {
		const [edit, before] = [edits[name], topic.effective[name] ?? UNLIMITED];
		const typed = edit === undefined ? null : tryLimit(name, edit);
		if (typed === null) return [];
		const after = typed ?? defaultLimit(name, status, topic);
		if (after === undefined) return [`${subject} becomes the node's default, which may be lower.`];
		const target = (typed === undefined ? "the default of " : "") + limitText(name, after);
		return after < before ? [`${subject} drops from ${limitText(name, before)} to ${target}.`] : [];
	}
	const startsCompaction = edits.cleanup === "compact" && topic.effective.cleanup !== "compact";
	return [
		...shrinks("retention_ms", "Retention"),
		...shrinks("retention_bytes", "The retained size"),
		...(startsCompaction ? ["Compaction keeps only the newest message of each key."] : []),
	];
}

/** Like `parseLimit`, but returns null for invalid text. @param {Limit} name @param {string} text */
function tryLimit(name, text) {
	try {
		return parseLimit(name, text, name);
	} catch (error) {
		if (error instanceof InputError) return null;
		throw error;
	}
}
