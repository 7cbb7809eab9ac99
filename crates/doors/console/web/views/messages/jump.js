// Asks for the position from which to show messages.

import { now } from "../../api/session.js";
import { hrefWith, navigate, route } from "../../app/router.js";
import { TIME_ZONE, parsePosition, positionText } from "../../text/time.js";
import { Button } from "../../ui/button.js";
import { box } from "../../ui/elements.js";
import { Input } from "../../ui/fields.js";
import { useSubmit } from "../../ui/form.js";
import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";

export const POSITION_HINT = `An offset, an age such as 15m, a Unix timestamp, or a time in ${TIME_ZONE} such as 2026-01-31 14:30.`;

/** Returns the highest offset of a topic, or infinity if it is unknown. @param {Api.Topic | undefined} topic */
export const endOf = (topic) =>
	topic?.partitions.reduce((max, { end }) => Math.max(max, end ?? Infinity), 0) ?? Infinity;

/** @param {{topic: Api.Topic}} props */
export function Jump({ topic }) {
	const [value, onValue] = useState(positionText(route.value.query.from ?? ""));
	const { onSubmit, failure } = useSubmit(async () =>
		navigate(hrefWith({ from: parsePosition(value, now(), endOf(topic)), order: "oldest", cursor: null })),
	);
	return h(
		"form",
		{ class: "stack", onSubmit },
		h(Input, { label: "Position", hint: POSITION_HINT, value, onValue }),
		failure,
		box("buttons", h(Button, { kind: "primary", isSubmit: true }, "Jump")),
	);
}
