// Formats and parses counts, sizes and durations. Input uses the units of the command line.

/** An error in a form, for the user to correct. */
export class InputError extends Error {}

/** Returns undefined while the input that `read` parses is wrong. @template T @param {() => T} read */
export function ifValid(read) {
	try {
		return read();
	} catch (error) {
		if (error instanceof InputError) return undefined;
		throw error;
	}
}

/** @typedef {[name: string, scale: number][]} Units Largest first. */

/** @type {Units} */
export const DURATIONS = [
	["d", 864e5],
	["h", 36e5],
	["m", 6e4],
	["s", 1e3],
	["ms", 1],
];
/** @type {Units} */
const BINARY = [
	["TiB", 2 ** 40],
	["GiB", 2 ** 30],
	["MiB", 2 ** 20],
	["KiB", 2 ** 10],
	["B", 1],
];
/** @type {Units} */
export const SIZES = [...BINARY.slice(0, -1), ["GB", 1e9], ["MB", 1e6], ["KB", 1e3], ["B", 1]];

const whole = new Intl.NumberFormat("en", { maximumFractionDigits: 0 });
const short = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });
const list = new Intl.ListFormat("en-GB");

/** @param {number | null | undefined} n */
export const count = (n) => (n == null ? "–" : whole.format(n));

/** Rounds to three digits, as in 12.3K. @param {number} n */
export const rounded = (n) => short.format(n < 10 ? Math.round(n * 10) / 10 : n);

/** @param {number} n @param {string} noun */
export const counted = (n, noun) => `${count(n)} ${noun}${n === 1 ? "" : "s"}`;

/** Lists up to five names, and counts the rest. @param {string[]} names */
export const listed = (names) =>
	list.format(names.length > 5 ? [...names.slice(0, 4), `${count(names.length - 4)} more`] : names);

/** @param {number | null | undefined} bytes */
export function size(bytes, decimals = 1) {
	if (bytes == null) return "–";
	const [name, scale] = BINARY.find((unit) => bytes >= unit[1]) ?? ["B", 1];
	const value = bytes / scale;
	return `${Number(value.toFixed(value < 100 && scale > 1 ? decimals : 0))} ${name}`;
}

/** Rounds down to the largest unit. @param {number} ms */
export function duration(ms) {
	const seconds = Math.max(0, Math.floor(ms / 1000));
	if (seconds < 60) return `${seconds} s`;
	if (seconds < 3600) return `${Math.floor(seconds / 60)} min`;
	return seconds < 172800 ? `${Math.floor(seconds / 3600)} h` : counted(Math.floor(seconds / 86400), "day");
}

/** Writes a value in the largest unit that keeps it exact. @param {number} value @param {Units} units */
export function exact(value, units) {
	const [name, scale] = units.find((unit) => value % unit[1] === 0) ?? ["", 1];
	return `${value / scale}${name}`;
}

/**
 * Parses a whole number and one of `units`, in any case. A number alone needs the unit "".
 * @param {string} text @param {Units} units @param {string} error
 */
export function parseScaled(text, units, error) {
	const [, digits, name] = /^(\d+) *([a-z]*)$/.exec(text.trim().toLowerCase()) ?? [];
	const value = Number(digits) * (units.find((unit) => unit[0].toLowerCase() === name)?.[1] ?? NaN);
	if (!Number.isSafeInteger(value)) throw new InputError(error);
	return value;
}

/** @typedef {(text: string, label: string) => number | undefined} Parser Returns undefined for an empty field. */

/** @param {Units} units @param {string} expected @returns {Parser} */
const parser = (units, expected) => (text, label) =>
	text.trim() ? parseScaled(text, units, `${label} must be ${expected}.`) : undefined;

export const parseCount = parser([["", 1]], "a whole number");
export const parseSize = parser([...SIZES, ["", 1]], "a size such as 512KiB or 10GB");
// A number alone is refused: taking milliseconds for seconds, or days for either, would delete the wrong messages.
export const parseDuration = parser(DURATIONS, "a number with a unit, such as 30m, 12h or 7d");
