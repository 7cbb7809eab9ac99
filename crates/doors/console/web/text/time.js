// Shows times in the browser's time zone, and reads them in the same zone.

import { DURATIONS, InputError, parseScaled } from "./units.js";

export const TIME_ZONE = new Intl.DateTimeFormat().resolvedOptions().timeZone;

/** Formats as 2026-01-31 12:00:00.000. A publisher may set a timestamp that is no date. @param {number} ms */
export function localTime(ms) {
	const shifted = new Date(ms - new Date(ms).getTimezoneOffset() * 6e4);
	return shifted.getUTCFullYear() <= 9999 ? shifted.toISOString().slice(0, -1).replace("T", " ") : `@${ms}`;
}

/** Formats as 12:00:00. @param {number} ms */
export const clockTime = (ms) => localTime(ms).slice(11, 19);

/**
 * Turns a typed offset, age or time into a `from` position that means the same tomorrow and in every time zone.
 * @param {string} typed @param {number} now @param {number} [end] The topic's highest offset, if known.
 */
export function parsePosition(typed, now, end = Infinity) {
	const text = typed.trim();
	if (isUnixTime(text, end)) return new Date(Number(text.padEnd(13, "0").slice(0, 13))).toISOString();
	if (/^(@?\d+|earliest|latest)$/i.test(text)) return text.toLowerCase();
	const error = "Enter an offset, an age such as 15m, or a time such as 2026-01-31 14:30.";
	const ms = /^\d{4}-/.test(text) ? parseTime(text, error) : now - parseScaled(text, DURATIONS, error);
	if (ms < 0) throw new InputError(error);
	return new Date(ms).toISOString();
}

/**
 * No log reaches an offset of 13 digits, and jumped offsets have more, so such a number is a time in milliseconds.
 * Seconds, microseconds and nanoseconds look like offsets, unless they are past the end.
 * @param {string} text @param {number} end
 */
const isUnixTime = (text, end) =>
	/^[1-9]\d*$/.test(text) && (text.length === 13 || ([10, 16, 19].includes(text.length) && Number(text) > end));

/** Returns the milliseconds of a date with an optional time. @param {string} text @param {string} error */
export function parseTime(text, error) {
	const [, date, time = "00:00"] = /^(\d{4}-\d\d-\d\d)(?:[ T](\d\d:\d\d\S*))?$/i.exec(text.trim()) ?? [];
	const ms = Date.parse(`${date}T${time.toUpperCase()}`);
	// Date would turn 31 February into a day in March.
	if (!date || !(ms >= 0) || !new Date(date).toISOString().startsWith(date)) throw new InputError(error);
	return ms;
}

/** Reverses `parsePosition` for a form. @param {string} position */
export function positionText(position) {
	const ms = /^@\d+$/.test(position) ? Number(position.slice(1)) : /Z$/.test(position) ? Date.parse(position) : NaN;
	return Number.isNaN(ms) ? position : localTime(ms).replace(/\.000$/, "");
}
