// Buttons. One that the user may not use stays focusable, and says why when it is pressed.

import { useEffect, useState } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";
import { icon } from "./elements.js";
import { toast } from "./toasts.js";

/**
 * @typedef {object} Props
 * @property {"primary" | "danger" | "quiet"} [kind]
 * @property {Parameters<typeof icon>[0]} [symbol]
 * @property {string} [label] The name for screen readers, if the content does not say enough.
 * @property {string} [denied] The reason why the button is disabled.
 * @property {boolean} [isSubmit]
 * @property {boolean} [isBusy]
 * @property {(event: MouseEvent) => unknown} [onClick]
 * @property {Child} [children]
 */

/** @param {Props} props */
export function Button({ kind, symbol, label, denied, isSubmit, isBusy, onClick, children }) {
	/** @param {MouseEvent} event */
	function press(event) {
		if (denied || isBusy) event.preventDefault();
		else onClick?.(event);
		if (denied) toast("info", denied);
	}
	return h(
		"button",
		{
			type: isSubmit ? "submit" : "button",
			class: `button ${kind ?? ""}`,
			title: denied,
			"aria-label": label,
			"aria-disabled": Boolean(denied || isBusy),
			onClick: press,
		},
		symbol && icon(symbol),
		children,
	);
}

/** @param {{text: string, what: string}} props */
export function CopyButton({ text, what }) {
	const [result, setResult] = useState("");
	useEffect(() => {
		const timer = setTimeout(() => setResult(""), 2000);
		return () => clearTimeout(timer);
	}, [result]);
	const onClick = async () => setResult((await copy(text)) ? "Copied" : "Select the text to copy it");
	return h(
		Button,
		{ kind: "quiet", symbol: result === "Copied" ? "check" : "copy", label: `Copy ${what}`, onClick },
		h("span", { "aria-live": "polite" }, result || "Copy"),
	);
}

/** @param {string} text */
async function copy(text) {
	try {
		await navigator.clipboard.writeText(text);
		return true;
	} catch {
		// Pages on plain HTTP have no clipboard interface.
		/** @param {ClipboardEvent} event */
		const fill = (event) => {
			event.clipboardData?.setData("text/plain", text);
			event.preventDefault();
		};
		addEventListener("copy", fill);
		const isCopied = document.execCommand("copy");
		removeEventListener("copy", fill);
		return isCopied;
	}
}
