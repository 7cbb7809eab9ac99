// Makes invisible characters visible, so that users' text can neither hide nor reorder anything on the page.

/** Control characters, direction controls, line separators, the zero-width space and the byte order mark. */
export const INVISIBLE = /[\p{Cc}\p{Bidi_Control}\u2028\u2029\u200b\ufeff]/gu;

/** @type {Record<string, string>} */
const SHORT = { "\n": "\\n", "\r": "\\r", "\t": "\\t" };

/** @param {string} char */
const escape = (char) => SHORT[char] ?? `\\u${char.charCodeAt(0).toString(16).padStart(4, "0")}`;

/** Escapes text for one line. @param {string} text */
export const visible = (text) => text.replace(INVISIBLE, escape);

/** Like `visible`, and marks the spaces that a page would not show. @param {string} name */
export const visibleName = (name) => visible(name).replace(/(?<=^|[ /]) | (?=$|[ /])/g, "␣");

/** Escapes text, but keeps its lines and tabs. @param {string} text */
export const visibleLines = (text) =>
	text.replace(INVISIBLE, (char) => (char === "\n" || char === "\t" ? char : escape(char)));
