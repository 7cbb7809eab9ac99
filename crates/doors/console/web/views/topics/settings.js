// The settings of a topic, its publishers, and its deletion.

import { configureTopic, deleteTopic } from "../../api/calls/topics.js";
import { denial } from "../../app/context.js";
import { href, navigate } from "../../app/router.js";
import { localTime } from "../../text/time.js";
import {
	DURATIONS,
	InputError,
	SIZES,
	count,
	counted,
	exact,
	parseCount,
	parseDuration,
	parseSize,
} from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { age, box, card, definitions, muted, notice, plain } from "../../ui/elements.js";
import { Input, Select } from "../../ui/fields.js";
import { form } from "../../ui/form.js";
import { table } from "../../ui/table.js";
import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";

export const CLEANUPS = { delete: "Keep every message", compact: "Keep the newest of each key" };

/**
 * @typedef {Exclude<keyof Api.Settings, "cleanup">} Name
 * @typedef {{name: Name, label: string, hint: string, unset: string, units?: import("../../text/units.js").Units}} Setting
 * @type {Setting[]}
 */
const SETTINGS = [
	{ name: "retention_ms", label: "Retention", hint: "Such as 12h or 7d.", unset: "forever", units: DURATIONS },
	{
		name: "retention_bytes",
		label: "Retained size",
		hint: "Per partition, such as 10GiB.",
		unset: "unlimited",
		units: SIZES,
	},
	{ name: "max_message_bytes", label: "Largest message", hint: "Applies to a whole batch.", unset: "", units: SIZES },
	{ name: "segment_bytes", label: "Segment size", hint: "Retention deletes whole segments.", unset: "", units: SIZES },
	{ name: "replication_factor", label: "Replicas", hint: "The nodes that store each message.", unset: "" },
	{ name: "min_isr", label: "Minimum in-sync replicas", hint: "With fewer, publishes fail.", unset: "" },
	{
		name: "partitions",
		label: "Partitions",
		hint: "Each key keeps its order after a change, except for Kafka consumers that are behind.",
		unset: "",
	},
];
const LEADER_ONLY = ["min_isr", "partitions"];
const NEEDS_ALTER = ["replication_factor", "partitions"];

/** @param {{topic: Api.Topic}} props */
export function Settings({ topic }) {
	const onClick = () => openDialog(["Delete ", plain(topic.name)], deletion(topic));
	return box(
		"columns top",
		card({ title: "Settings" }, h(SettingsForm, { topic })),
		box(
			"stack",
			card(
				{ title: "About" },
				definitions("facts", [
					["Created", localTime(topic.created).slice(0, 19)],
					["Id", h("code", null, topic.id)],
					topic.mode === "gossip" && ["Integrity", topic.effective.integrity ?? "link"],
				]),
			),
			card({ title: "Publishers" }, publishers(topic)),
			card(
				{ title: "Delete this topic" },
				box(
					"buttons spread",
					muted("Its messages cannot be restored."),
					h(Button, { kind: "danger", denied: denial(topic, "delete", "this topic"), onClick }, "Delete topic"),
				),
			),
		),
	);
}

/** Sends only the edited settings, to avoid overwriting concurrent changes. @param {{topic: Api.Topic}} props */
function SettingsForm({ topic }) {
	const [edits, setEdits] = useState(/** @type {Record<string, string | undefined>} */ ({}));
	const layout = { replication_factor: topic.replication_factor, partitions: topic.partitions.length };
	const [own, effective] = [
		{ ...topic.config, ...layout },
		{ ...topic.effective, ...layout },
	];
	const settings = SETTINGS.filter(({ name }) => topic.mode === "leader" || !LEADER_ONLY.includes(name));
	/** @param {Setting} setting @param {number | undefined} value */
	const written = ({ units }, value) => (value === undefined ? "" : units ? exact(value, units) : String(value));
	/** @param {string} name @param {string} stored */
	const bind = (name, stored) => ({
		value: edits[name] ?? stored,
		onValue: (/** @type {string} */ value) => setEdits({ ...edits, [name]: value }),
	});

	function call() {
		/** @type {Record<string, Scalar>} */
		const changes = {};
		for (const { name, label, units } of settings) {
			const parse = units === DURATIONS ? parseDuration : units ? parseSize : parseCount;
			const value = edits[name] === undefined ? own[name] : parse(edits[name], label);
			if (value !== own[name]) changes[name] = value ?? null;
		}
		if (changes.partitions === null) throw new InputError("Enter the number of partitions.");
		if (edits.cleanup && edits.cleanup !== (own.cleanup ?? "delete")) changes.cleanup = edits.cleanup;
		if (Object.keys(changes).length === 0) throw new InputError("Change a setting first.");
		return configureTopic(topic.name, changes);
	}
	const fields = settings.map((setting) => {
		const { name, label, hint, unset } = setting;
		const inherited = own[name] === undefined && (written(setting, effective[name]) || unset);
		const readOnly = Boolean(denial(topic, NEEDS_ALTER.includes(name) ? "alter" : "alter-configs", "this topic"));
		const placeholder = inherited ? `default: ${inherited}` : "default";
		return h(Input, { key: name, label, hint, placeholder, readOnly, ...bind(name, written(setting, own[name])) });
	});
	const denied = denial(topic, "alter-configs", "this topic");
	const mayDelete = Boolean(edits.retention_ms || edits.retention_bytes || edits.cleanup === "compact");
	return form(
		{ verb: "Save", call, done: "Saved the settings", onDone: () => setEdits({}), denied },
		box(
			"row",
			fields,
			h(Select, {
				label: "Cleanup",
				options: CLEANUPS,
				disabled: Boolean(denied),
				...bind("cleanup", own.cleanup ?? "delete"),
			}),
		),
		mayDelete && notice("warn", "This also applies to stored messages.", "Those outside the new limits are deleted."),
	);
}

/** @param {Api.Topic} topic */
const publishers = (topic) =>
	table({
		label: "Publishers",
		rows: topic.publishers ?? [],
		empty: muted("No client has published in the last day."),
		keyOf: (it) => `${it.client} ${it.agent}`,
		pageRows: 10,
		columns: [
			["Client", (it) => plain(it.client)],
			["Program", (it) => plain(it.agent ?? "–"), "wide minor"],
			["Messages", (it) => count(it.records), "number"],
			["Last", (it) => age(it.last, " ago"), "number"],
		],
	});

/** @param {Api.Topic} topic */
const deletion = ({ name, records = 0 }) =>
	form(
		{
			verb: "Delete topic",
			call: () => deleteTopic(name),
			done: `Deleted ${name}`,
			onDone: () => navigate(href(["topics"])),
			isDangerous: true,
			typedName: name,
		},
		h("p", null, `This deletes ${counted(records, "message")} from every node, and cannot be undone.`),
	);
