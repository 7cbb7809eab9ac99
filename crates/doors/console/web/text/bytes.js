// Converts between text, bytes, base64 and hexadecimal.

import { InputError } from "./units.js";

/** @param {string} text */
export const utf8 = (text) => new TextEncoder().encode(text);

/** Returns null if the bytes are not UTF-8. A byte order mark is kept. @param {Uint8Array} bytes */
export function textOf(bytes) {
	try {
		return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
	} catch {
		return null;
	}
}

/** @param {Uint8Array} bytes */
export function toBase64(bytes) {
	let binary = "";
	// In chunks, because the number of arguments is limited.
	for (let at = 0; at < bytes.length; at += 8192) binary += String.fromCharCode(...bytes.subarray(at, at + 8192));
	return btoa(binary);
}

/** Returns the bytes of a key, message or header value. @param {string} data @param {string} [encoding] */
export function bytesOf(data, encoding) {
	if (encoding !== "base64") return utf8(data);
	const binary = atob(data);
	return new Uint8Array(binary.length).map((_, at) => binary.charCodeAt(at));
}

/** @param {Uint8Array} bytes */
export const toHex = (bytes) => Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join(" ");

/** @param {string} text @param {string} label */
export function parseHex(text, label) {
	const digits = text.replace(/\s/g, "");
	if (digits.length % 2 || /[^\da-f]/i.test(digits)) {
		throw new InputError(`${label} must be pairs of hexadecimal digits, such as 48 69.`);
	}
	return Uint8Array.from(digits.match(/../g) ?? [], (pair) => parseInt(pair, 16));
}

/** Formats lines of a position, 16 bytes, and those bytes as ASCII. @param {Uint8Array} bytes */
export function hexDump(bytes) {
	const lines = [];
	for (let at = 0; at < bytes.length; at += 16) {
		const line = bytes.subarray(at, at + 16);
		const ascii = String.fromCharCode(...line.map((byte) => (byte >= 32 && byte < 127 ? byte : 46)));
		lines.push(`${at.toString(16).padStart(6, "0")}  ${toHex(line).padEnd(47)}  ${ascii}`);
	}
	return lines.join("\n");
}

/** Guesses whether valid UTF-8 is binary data, such as a small integer: it has a NUL, or many control characters. @param {string} text */
export function looksBinary(text) {
	const start = text.slice(0, 400);
	return start.includes("\0") || 4 * (start.match(/[^\P{Cc}\t\n\r]/gu)?.length ?? 0) > start.length;
}
