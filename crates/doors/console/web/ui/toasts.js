// Short confirmations. Warnings stay until they are dismissed.

import { Store, useStore } from "../api/store.js";
import { h } from "../vendor/preact.js";
import { box, icon, notice, sentence } from "./elements.js";

const SHOWN_MS = 6000;

const toasts = new Store(/** @type {{tone: Tone, text: string}[]} */ ([]));

/** @param {Tone} tone @param {string} text */
export function toast(tone, text) {
	const added = { tone, text };
	toasts.set([...toasts.value.filter((it) => it.text !== text).slice(-2), added]);
	if (tone === "good" || tone === "info") setTimeout(dismiss, SHOWN_MS, added);
}

/** @param {object} shown */
const dismiss = (shown) => toasts.set(toasts.value.filter((it) => it !== shown));

export function Toasts() {
	const items = useStore(toasts).map((it) =>
		box(
			"toast",
			notice(it.tone, sentence(it.text)),
			h("button", { class: "button quiet", "aria-label": "Dismiss", onClick: () => dismiss(it) }, icon("close")),
		),
	);
	return h("div", { class: "toasts", role: "status" }, items);
}
