// Writes a call as a `curl` and a `hark` command for a shell. Neither contains a secret.

import { utf8 } from "./bytes.js";
import { INVISIBLE } from "./escapes.js";

/** @typedef {{url: string, user?: string, hasToken?: boolean}} Target `url` is the node's address, ending with a slash. */

/** Systems limit the length of a program's argument, so longer texts are piped in from the shell. */
export const ARGUMENT_LENGTH_MAX = 20_000;
const DEFAULT_SERVER = /^http:\/\/(localhost|127\.0\.0\.1):7070\/$/;

/** Quotes one argument. Invisible characters need the form $'…' of bash, zsh and POSIX.1-2024. @param {string} word */
export function quote(word) {
	if (/^[\w@%+:,./-][\w@%+:,./=-]*$/.test(word)) return word;
	if (word.search(INVISIBLE) < 0) return `'${word.replaceAll("'", "'\\''")}'`;
	/** @param {string} char */
	const octal = (char) => Array.from(utf8(char), (byte) => `\\${byte.toString(8).padStart(3, "0")}`).join("");
	return `$'${word.replace(/['\\]/g, "\\$&").replaceAll("\n", "\\n").replace(INVISIBLE, octal)}'`;
}

/** @param {Call} call @param {string} base */
export function urlOf(call, base) {
	const url = new URL(call.path, base);
	for (const [name, value] of Object.entries(call.query ?? {})) {
		if (value != null) url.searchParams.set(name, String(value));
	}
	return url.href;
}

/** @param {Call} call @param {Target} target */
export function curlLine(call, target) {
	const words = ["curl"];
	if (target.hasToken) words.push("-H", '"authorization: Bearer $HARK_TOKEN"');
	else if (target.user) words.push("-u", quote(target.user));
	if (call.method !== (call.body ? "POST" : "GET")) words.push("-X", call.method);
	words.push(quote(urlOf(call, target.url)));
	if (!call.body) return words.join(" ");
	if (!call.file) {
		const body = JSON.stringify(call.body, (key, value) =>
			key === "password" && call.path.startsWith("admin/users") && value ? "PASSWORD" : value,
		);
		if (body.length > ARGUMENT_LENGTH_MAX)
			return ["printf %s", quote(body), "|", ...words, "--data-binary @-"].join(" ");
		return [...words, "-d", quote(body)].join(" ");
	}
	const start = `${JSON.stringify({ ...call.body, message: undefined, message_encoding: "base64" }).slice(0, -1)},"message":"`;
	// Without the check, a missing file would publish an empty message.
	const body = `ls ${quote(`./${call.file}`)} >/dev/null && { printf %s ${quote(start)}; base64 <${quote(call.file)} | tr -d '\\n'; printf '"}'; }`;
	return [body, "|", ...words, "--data-binary", "@-"].join(" ");
}

/** @param {Command} command @param {Target} target */
export function harkLine({ name, args = [], options = {}, input }, target) {
	const server = DEFAULT_SERVER.test(target.url) ? undefined : target.url.slice(0, -1);
	/** @type {NonNullable<Command["options"]>} */
	const all = { ...options, server, user: target.hasToken ? undefined : target.user };
	const flags = Object.entries(all).flatMap(([option, values]) =>
		[values].flat().flatMap((value) => {
			if (value == null || value === false) return [];
			if (value === true) return [`--${option}`];
			return [`--${option}${String(value).startsWith("-") ? "=" : " "}${quote(String(value))}`];
		}),
	);
	const words = args.some((arg) => arg.startsWith("-"))
		? [...flags, "--", ...args.map(quote)]
		: [...args.map(quote), ...flags];
	return [...(input ? [input, "|"] : []), "hark", name, ...words].join(" ");
}
