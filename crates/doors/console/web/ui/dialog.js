// Modal dialogs. The browser's own element keeps the focus inside, and restores it afterwards.

import { Store, useStore } from "../api/store.js";
import { route } from "../app/router.js";
import { useId, useLayoutEffect, useRef } from "../vendor/hooks.js";
import { h } from "../vendor/preact.js";
import { Button } from "./button.js";
import { box } from "./elements.js";

const current = new Store(/** @type {{title: Child, content: Child, key: number} | null} */ (null));
let opened = 0;

/** @param {Child} title @param {Child} content */
export const openDialog = (title, content) => current.set({ title, content, key: opened++ });

export const closeDialog = () => current.set(null);

export function DialogHost() {
	const dialog = useStore(current);
	useLayoutEffect(() => route.subscribe(closeDialog), []);
	return dialog && h(Dialog, { key: dialog.key, title: dialog.title, onClose: closeDialog }, dialog.content);
}

/** @param {{title: Child, isDrawer?: boolean, onClose: () => void, children?: Child}} props */
export function Dialog({ title, isDrawer, onClose, children }) {
	const id = useId();
	const modal = useModal(onClose);
	/** A drawer holds no input, so a click beside it may close it. @param {MouseEvent} event */
	const onMouseDown = (event) => isDrawer && event.target === modal.ref.current && onClose();
	const close = h(Button, { kind: "quiet", symbol: "close", label: "Close", onClick: onClose });
	return h(
		"dialog",
		{ class: isDrawer ? "drawer" : "dialog", "aria-labelledby": id, onMouseDown, ...modal },
		box("panel", h("header", null, h("h2", { id }, title), close), children),
	);
}

/** Returns the attributes of a `dialog` that is open while it is rendered. @param {() => void} [onEscape] */
export function useModal(onEscape) {
	const ref = useRef(/** @type {HTMLDialogElement | null} */ (null));
	useLayoutEffect(() => {
		const dialog = ref.current;
		const opener = document.activeElement;
		// A refresh may remove the opener before the dialog closes.
		const places = placesNear(opener);
		dialog?.showModal();
		/** @type {HTMLElement | null | undefined} */ (dialog?.querySelector(".field input"))?.focus();
		return () => {
			dialog?.close();
			if (opener) keepFocusNear(opener, places);
		};
	}, []);
	return { ref, onClose: () => (onEscape ? ref.current?.isConnected && onEscape() : ref.current?.showModal()) };
}

/** Returns the content around an element, nearest first. @param {Element | null} element */
function placesNear(element) {
	/** @type {(Element | null)[]} */
	const places = [];
	for (let it = element?.parentElement; it?.matches("main *"); it = it.parentElement)
		places.push(it, it.nextElementSibling);
	return places;
}

/**
 * A dialog's action may remove its button. The focus then moves to the nearest content.
 * @param {Element} opener @param {(Element | null)[]} places
 */
function keepFocusNear(opener, places) {
	const observer = new MutationObserver(() => {
		if (document.activeElement === opener) return;
		observer.disconnect();
		const place = places.find((it) => it?.checkVisibility());
		if (opener.isConnected || document.activeElement !== document.body || !(place instanceof HTMLElement)) return;
		if (place.tabIndex < 0) place.tabIndex = -1;
		place.focus({ preventScroll: true });
	});
	if (places.length > 0) observer.observe(document.body, { childList: true, subtree: true });
}
