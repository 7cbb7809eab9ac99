// The forms that create a queue and change its settings.

import { configureQueue, createQueue } from "../../api/calls/queues.js";
import { denial } from "../../app/context.js";
import { href, navigate } from "../../app/router.js";
import { DURATIONS, InputError, exact, parseCount, parseDuration } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { box } from "../../ui/elements.js";
import { Input, Select, useFields } from "../../ui/fields.js";
import { form, required } from "../../ui/form.js";
import { TopicInput } from "../../ui/topic-input.js";
import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";

/** @typedef {Record<string, string | undefined>} Edits @typedef {Exclude<keyof Api.QueueSettings, "paused">} Name */

/** @type {{name: Name, label: string, hint: string, options?: Record<string, string>}[]} */
const SETTINGS = [
	{ name: "lease_ms", label: "Lease", hint: "The time for a worker to answer, such as 30s." },
	{ name: "max_attempts", label: "Attempts", hint: "After the last one, a message has failed." },
	{ name: "retry_ms", label: "First retry delay", hint: "After a nack. It doubles with each attempt." },
	{ name: "retry_max_ms", label: "Longest retry delay", hint: "Such as 5m." },
	{ name: "failed_topic", label: "Failed topic", hint: "Without one, failed messages stay open." },
	{ name: "max_open", label: "Open messages", hint: "At this number, the queue stops reading." },
	{
		name: "key_order",
		label: "Messages with the same key",
		hint: "",
		options: { true: "In order, one at a time", false: "In any order" },
	},
];

/** @param {string} [topic] */
export const newQueueButton = (topic) =>
	h(
		Button,
		{ kind: "primary", symbol: "plus", onClick: () => openDialog("New queue", h(CreateQueue, { topic })) },
		"New queue",
	);

/** @param {{topic?: string}} props */
function CreateQueue({ topic: preset = "" }) {
	const [{ name, topic, from }, bind] = useFields({ name: "", topic: preset, from: "earliest" });
	const [edits, setEdits] = useState(/** @type {Edits} */ ({}));
	/** @type {Api.QueueSettings} */
	const defaults = { key_order: true };
	const call = () =>
		createQueue(required(name, "a name"), required(topic, "a topic"), from, changesOf(edits, defaults));
	return form(
		{
			verb: "Create queue",
			call,
			done: `Created ${name.trim()}`,
			onDone: () => navigate(href(["groups", name.trim()])),
		},
		h(Input, { label: "Name", hint: 'You need the right "alter" on a group of this name.', ...bind("name") }),
		box(
			"row",
			h(TopicInput, { label: "Topic", ...bind("topic") }),
			h(Select, {
				label: "Start with",
				options: { earliest: "The oldest message", latest: "New messages" },
				...bind("from"),
			}),
		),
		fields(defaults, edits, setEdits),
	);
}

/** Sends only the edited settings, to avoid overwriting concurrent changes. @param {{group: Api.Group, queue: Api.Queue}} props */
export function QueueSettings({ group, queue: { config } }) {
	const [edits, setEdits] = useState(/** @type {Edits} */ ({}));
	const denied = denial(group, "alter", "this queue");
	const stored = /** @type {Api.QueueSettings} */ (config);
	function call() {
		const changes = changesOf(edits, stored);
		if (Object.keys(changes).length === 0) throw new InputError("Change a setting first.");
		return configureQueue(group.name, changes);
	}
	return form(
		{ verb: "Save", call, done: "Saved the settings", onDone: () => setEdits({}), denied },
		fields(stored, edits, setEdits, Boolean(denied)),
	);
}

/** @param {Api.QueueSettings} stored @param {Edits} edits @param {(edits: Edits) => void} setEdits */
function fields(stored, edits, setEdits, readOnly = false) {
	const controls = SETTINGS.map(({ name, label, hint, options }) => {
		const current = stored[name] ?? "";
		const value =
			edits[name] ??
			(name.endsWith("_ms") && typeof current === "number" ? exact(current, DURATIONS) : String(current));
		const field = {
			key: name,
			label,
			hint,
			value,
			onValue: (/** @type {string} */ text) => setEdits({ ...edits, [name]: text }),
		};
		const placeholder = name === "failed_topic" ? "none" : "default";
		return options
			? h(Select, { ...field, options, disabled: readOnly })
			: h(Input, { ...field, placeholder, readOnly });
	});
	return box("row", controls);
}

/** An emptied field restores the default. @param {Edits} edits @param {Api.QueueSettings} stored @returns {Api.QueueSettings} */
function changesOf(edits, stored) {
	/** @type {Record<string, Scalar>} */
	const changes = {};
	for (const { name, label } of SETTINGS) {
		const text = edits[name]?.trim();
		if (text === undefined) continue;
		const parse = name.endsWith("_ms") ? parseDuration : parseCount;
		const value =
			name === "key_order" ? text === "true" : name === "failed_topic" ? text || undefined : parse(text, label);
		if (value !== (stored[name] ?? undefined)) changes[name] = value ?? null;
	}
	return changes;
}
