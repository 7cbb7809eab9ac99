// Indents JSON token by token. Parsing and printing it would round large numbers, turn 2.0 into 2, rewrite escapes and
// drop repeated keys.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{[]\s*[}\]]|[{}[\],:]|[^\s{}[\],:]+/g;
/** Deeper levels are not indented further, so that the output grows no faster than the input. */
const DEPTH_MAX = 24;

/** @typedef {{kind: "name" | "string" | "literal" | "syntax", text: string}} Token */

/** Returns the tokens of `text` with white space between them, or null if it is not JSON. @param {string} text */
export function indentJson(text) {
	try {
		JSON.parse(text);
	} catch {
		return null;
	}
	const words = text.match(TOKEN) ?? [];
	let depth = 0;
	const newLine = () => `\n${"  ".repeat(Math.min(depth, DEPTH_MAX))}`;
	return words.map(
		/** @returns {Token} */
		(word, at) => {
			if (word.startsWith('"')) return { kind: words[at + 1] === ":" ? "name" : "string", text: word };
			if (word === "{" || word === "[") depth++;
			if (word === "}" || word === "]") depth--;
			if (/^[{[,]$/.test(word)) return { kind: "syntax", text: word + newLine() };
			if (/^[}\]]/.test(word)) return { kind: "syntax", text: newLine() + word };
			if (word === ":") return { kind: "syntax", text: ": " };
			return /^[{[]/.test(word) ? { kind: "syntax", text: word.replace(/\s/g, "") } : { kind: "literal", text: word };
		},
	);
}
