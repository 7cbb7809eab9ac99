// The form that deletes sessions or retained messages, a page at a time.

import { send } from "../../api/http.js";
import { counted } from "../../text/units.js";
import { muted } from "../../ui/elements.js";
import { form } from "../../ui/form.js";
import { toast } from "../../ui/toasts.js";
import { useEffect, useRef, useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";

/** @typedef {{deleted: number, unconfirmed?: number, next?: string | null, unavailable: unknown[]}} Page */

/** Stops after the current page when it is closed. @param {{noun: string, call: Call<Page>, children?: Child}} props */
export function BulkDeletion({ noun, call, children }) {
	const [progress, setProgress] = useState(0);
	const isOpen = useRef(true);
	useEffect(() => () => void (isOpen.current = false), []);
	async function transport() {
		/** @type {Page & {unconfirmed: number}} */
		const total = { deleted: 0, unconfirmed: 0, unavailable: [] };
		do {
			const page = await send({ ...call, body: { ...call.body, after: total.next } });
			total.deleted += page.deleted;
			total.unconfirmed += page.unconfirmed ?? 0;
			total.unavailable.push(...page.unavailable);
			total.next = page.next;
			setProgress(total.deleted);
		} while (total.next && isOpen.current);
		return total;
	}
	/** @param {Page} total */
	function onDone({ deleted, unconfirmed, next, unavailable }) {
		const done = `Deleted ${counted(deleted, noun)}`;
		if (next) toast("warn", `${done}, and stopped`);
		else if (unavailable.length > 0) toast("warn", `${done}, but a node did not respond, so some may remain`);
		else if (unconfirmed) toast("warn", `${done}, but a node did not respond, so some may reappear`);
		else toast("good", done);
	}
	return form(
		{ verb: `Delete ${noun}s`, call: () => call, transport, onDone, isDangerous: true },
		children,
		progress > 0 && h("p", { role: "status" }, muted(`Deleted ${counted(progress, noun)} so far. Close this to stop.`)),
	);
}
