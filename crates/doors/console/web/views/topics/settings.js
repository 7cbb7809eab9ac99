// The settings of a topic, its publishers, and its deletion.

import { configureTopic, deleteTopic } from "../../api/calls/topics.js";
import { denial, useShared } from "../../app/context.js";
import { href, navigate } from "../../app/router.js";
import { localTime } from "../../text/time.js";
import { InputError, count, ifValid, parseCount } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { age, box, card, definitions, muted, notice, plain } from "../../ui/elements.js";
import { Input, Select } from "../../ui/fields.js";
import { form } from "../../ui/form.js";
import { table } from "../../ui/table.js";
import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { emptying } from "./empty.js";
import { POLICIES, POLICY_HINTS, defaultText, isLimit, limitText, parseLimit } from "./limits.js";
import { usePreview } from "./preview.js";
import { storedMessages } from "./totals.js";

export const CLEANUPS = { delete: "Retention only", compact: "Retention and compaction" };
export const CLEANUP_HINT = "Compaction keeps the newest message of each key.";

/** @type {{name: Exclude<keyof Api.Settings, "cleanup" | "retention_policy">, label: string, hint?: string}[]} */
const SETTINGS = [
	{ name: "retention_ms", label: "Retention" },
	{ name: "retention_bytes", label: "Retained size" },
	{ name: "max_message_bytes", label: "Largest message", hint: "Applies to a whole batch." },
	{ name: "segment_bytes", label: "Segment size", hint: "Retention deletes whole segments." },
	{ name: "replication_factor", label: "Replicas", hint: "The nodes that store each message." },
	{ name: "min_isr", label: "Minimum in-sync replicas", hint: "With fewer, publishes fail." },
	{
		name: "partitions",
		label: "Partitions",
		hint: "Each key keeps its order after a change, except for Kafka consumers that are behind.",
	},
];
const LEADER_ONLY = ["min_isr", "partitions"];
const NEEDS_ALTER = ["replication_factor", "partitions"];

/** @param {{topic: Api.Topic}} props */
export function Settings({ topic }) {
	const empty = () => openDialog(["Empty ", plain(topic.name)], emptying(topic));
	const remove = () => openDialog(["Delete ", plain(topic.name)], deletion(topic));
	const denied = denial(topic, "delete", "this topic");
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
					topic.mqtt_filter != null && ["MQTT names", h("code", null, plain(topic.mqtt_filter))],
					topic.mode === "gossip" && ["Integrity", topic.effective.integrity ?? "link"],
				]),
			),
			card({ title: "Publishers" }, publishers(topic)),
			card(
				{ title: "Empty or delete this topic" },
				box(
					"buttons spread",
					muted("Its messages cannot be restored."),
					box(
						"buttons",
						h(Button, { kind: "danger", denied, onClick: empty }, "Empty topic"),
						h(Button, { kind: "danger", denied, onClick: remove }, "Delete topic"),
					),
				),
			),
		),
	);
}

/** Sends only the edited settings, to avoid overwriting concurrent changes. @param {{topic: Api.Topic}} props */
function SettingsForm({ topic }) {
	const [edits, setEdits] = useState(/** @type {Record<string, string | undefined>} */ ({}));
	const { status } = useShared();
	const layout = { replication_factor: topic.replication_factor, partitions: topic.partitions.length };
	const [own, effective] = [
		{ ...topic.config, ...layout },
		{ ...topic.effective, ...layout },
	];
	const settings = SETTINGS.filter(({ name }) => topic.mode === "leader" || !LEADER_ONLY.includes(name));
	const storedPolicy = own.retention_policy ?? "limits";
	const policy = edits.retention_policy ?? storedPolicy;
	const hints = POLICY_HINTS[policy === "consumed" ? policy : "limits"];
	/** @param {string} name @param {number | undefined} value */
	const written = (name, value) => (value === undefined ? "" : isLimit(name) ? limitText(name, value) : String(value));
	/** @param {string} name @param {string} stored */
	const bind = (name, stored) => ({
		value: edits[name] ?? stored,
		onValue: (/** @type {string} */ value) => setEdits({ ...edits, [name]: value }),
	});

	function changed() {
		/** @type {Record<string, Scalar>} */
		const changes = {};
		for (const { name, label } of settings) {
			const edit = edits[name];
			if (edit === undefined) continue;
			const value = isLimit(name) ? parseLimit(name, edit, label) : parseCount(edit, label);
			if (value !== own[name]) changes[name] = value ?? null;
		}
		if (changes.partitions === null) throw new InputError("Enter the number of partitions.");
		if (edits.cleanup && edits.cleanup !== (own.cleanup ?? "delete")) changes.cleanup = edits.cleanup;
		if (policy !== storedPolicy) changes.retention_policy = policy;
		return changes;
	}
	function call() {
		const changes = changed();
		if (Object.keys(changes).length === 0) throw new InputError("Change a setting first.");
		return configureTopic(topic.name, changes);
	}
	const fields = settings.map(({ name, label, hint }) => {
		const inherited = own[name] === undefined && written(name, effective[name]);
		const readOnly = Boolean(denial(topic, NEEDS_ALTER.includes(name) ? "alter" : "alter-configs", "this topic"));
		const placeholder = isLimit(name)
			? defaultText(name, status, topic)
			: inherited
				? `default: ${inherited}`
				: "default";
		return h(Input, {
			key: name,
			label,
			hint: hint ?? hints[name],
			placeholder,
			readOnly,
			...bind(name, written(name, own[name])),
		});
	});
	const denied = denial(topic, "alter-configs", "this topic");
	const { warnings, check } = usePreview(topic.name, ifValid(changed) ?? {});
	const isDangerous = warnings.length > 0;
	return form(
		{ verb: "Save", call, check, done: "Saved the settings", onDone: () => setEdits({}), denied, isDangerous },
		box(
			"row",
			fields,
			h(Select, {
				label: "Retention policy",
				options: POLICIES,
				hint: hints.retention_policy,
				disabled: Boolean(denied),
				...bind("retention_policy", storedPolicy),
			}),
			h(Select, {
				label: "Cleanup",
				options: CLEANUPS,
				hint: CLEANUP_HINT,
				disabled: Boolean(denied),
				...bind("cleanup", own.cleanup ?? "delete"),
			}),
		),
		isDangerous && notice("warn", "Saving deletes messages permanently.", warnings.join(" ")),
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
const deletion = (topic) =>
	form(
		{
			verb: "Delete topic",
			call: () => deleteTopic(topic.name),
			done: `Deleted ${topic.name}`,
			onDone: () => navigate(href(["topics"])),
			isDangerous: true,
			typedName: topic.name,
		},
		h("p", null, `This deletes ${storedMessages(topic)} from every node, and cannot be undone.`),
	);
