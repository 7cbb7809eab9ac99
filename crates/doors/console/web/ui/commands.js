// Shows a call as a `hark` and a `curl` command.

import { NODE_URL } from "../api/http.js";
import { enteredToken, session } from "../api/session.js";
import { curlLine, harkLine } from "../text/shell.js";
import { h } from "../vendor/preact.js";
import { CopyButton } from "./button.js";
import { box, muted } from "./elements.js";

const SHOWN_LENGTH_MAX = 4000;

/** @param {{call: Call, needsPassword?: boolean}} props */
export function Commands({ call, needsPassword }) {
	const user = session.value.identity?.user ?? undefined;
	const target = { url: NODE_URL, user, hasToken: enteredToken() && !needsPassword };
	return box(
		"commands",
		typeof call.hark === "string" ? h("p", null, muted(call.hark)) : line("hark", harkLine(call.hark, target)),
		line("curl", curlLine(call, target)),
	);
}

/** @param {string} program @param {string} text */
const line = (program, text) =>
	box(
		"command",
		h("pre", { tabIndex: 0, role: "group", "aria-label": `${program} command` }, shortened(text)),
		h(CopyButton, { text, what: `${program} command` }),
	);

/** @param {string} text */
const shortened = (text) =>
	text.length > SHOWN_LENGTH_MAX ? [text.slice(0, SHOWN_LENGTH_MAX), muted(" … Copy has the rest.")] : text;
