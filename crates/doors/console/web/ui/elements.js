// Small pieces of markup without state.

import { now } from "../api/session.js";
import { visible, visibleLines, visibleName } from "../text/escapes.js";
import { localTime } from "../text/time.js";
import { duration } from "../text/units.js";
import { h } from "../vendor/preact.js";
import { ICONS } from "./icons.js";

/** @type {Record<Tone, keyof typeof ICONS>} */
const TONE_ICONS = { good: "check", info: "info", warn: "alert", bad: "alert" };

/** @param {string} classes @param {Child[]} children */
export const box = (classes, ...children) => h("div", { class: classes }, ...children);

/** @param {string} classes @param {Child[]} children */
export const span = (classes, ...children) => h("span", { class: classes }, ...children);

/** @param {Child[]} children */
export const muted = (...children) => span("muted", ...children);

/** Shows users' text, so that it cannot hide or reorder the text around it. @param {string} text */
export const plain = (text) => h("bdi", null, visible(text));

/** Like `plain`, for an MQTT name or client id. @param {string} name */
export const plainName = (name) => h("bdi", null, visibleName(name));

/** Like `plain`, but keeps line breaks. Those at the end would not show, and stay escaped. @param {string} text */
export function lines(text) {
	const body = text.trimEnd();
	return h("bdi", { class: "lines" }, visibleLines(body.replaceAll("\r\n", "\n")), visible(text.slice(body.length)));
}

/** @param {string} href @param {Child[]} children */
export const link = (href, ...children) => h("a", { href }, ...children);

/** @param {keyof typeof ICONS} name */
export const icon = (name) =>
	h("svg", { class: "icon", viewBox: "0 0 24 24", "aria-hidden": true }, h("path", { d: ICONS[name] }));

/** @param {Tone | "plain"} tone @param {Child} text */
export const badge = (tone, text) => span(`badge ${tone}`, tone !== "plain" && icon(TONE_ICONS[tone]), text);

/** @param {Api.Mode} mode */
export const modeBadge = (mode) => span(`badge ${mode}`, icon(mode), mode);

/** Shows a text of the node as a sentence, with its commands as code. @param {string} text */
export function sentence(text) {
	const whole = visible(text.charAt(0).toUpperCase() + text.slice(1)) + (/[.?!]$/.test(text) ? "" : ".");
	return whole.split(/`((?:hark |--)[^`]*)`/).map((part, at) => (at % 2 ? h("code", null, part) : part));
}

/** @param {Tone} tone @param {Child} title @param {Child[]} details */
export const notice = (tone, title, ...details) =>
	h(
		"div",
		{ class: `notice ${tone}`, role: tone === "bad" ? "alert" : undefined },
		icon(TONE_ICONS[tone]),
		h("p", null, h("strong", null, title), " ", ...details),
	);

/** @param {keyof typeof ICONS} symbol @param {string} title @param {Child} text @param {Child} [action] */
export const empty = (symbol, title, text, action) =>
	box("empty", icon(symbol), h("p", null, h("strong", null, title)), h("p", null, text), action);

/** @param {{title: Child, aside?: Child}} head @param {Child[]} children */
export const card = ({ title, aside }, ...children) =>
	h("section", { class: "card" }, h("header", null, h("h2", null, title), aside), ...children);

/** @param {string} classes @param {([term: Child, value: Child] | false | undefined)[]} rows */
export const definitions = (classes, rows) =>
	h(
		"dl",
		{ class: classes },
		rows.map((row) => row && h("div", null, h("dt", null, row[0]), h("dd", null, row[1]))),
	);

/** Shows the time since `ms`. @param {number | null | undefined} ms */
export const age = (ms, suffix = "") =>
	ms == null ? "–" : h("span", { title: localTime(ms) }, duration(now() - ms) + suffix);

/** @param {number} percent @param {string} label */
export const meter = (percent, label) =>
	h("progress", { class: percent >= 90 ? "warn" : "", max: 100, value: percent, "aria-label": label });

/** @param {Child[]} items */
export const commas = (items) => items.map((item, at) => [at > 0 && ", ", item]);
