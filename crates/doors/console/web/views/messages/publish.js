// The publish form, blank or filled with a stored message.

import { getMessage, publish } from "../../api/calls/messages.js";
import { useQuery } from "../../api/query.js";
import { useStore } from "../../api/store.js";
import { denial } from "../../app/context.js";
import { route } from "../../app/router.js";
import { TIME_ZONE } from "../../text/time.js";
import { Button } from "../../ui/button.js";
import { box, card, muted } from "../../ui/elements.js";
import { Input, Select, useFields } from "../../ui/fields.js";
import { form } from "../../ui/form.js";
import { loaded } from "../../ui/page.js";
import { useRef, useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { BLANK, draftOf, requestOf, scheduleOf } from "./draft.js";
import { missingMessage, recordAt } from "./drawer.js";
import { Receipt } from "./receipt.js";
import { ValueInput } from "./value-input.js";

const EDITABLE_HEADERS_MAX = 32;
const ACKS = {
	leader: { "": "All in-sync replicas", 1: "Only the leader" },
	gossip: {
		"": "This node",
		"copies=2": "Two nodes",
		"copies=3": "Three nodes",
		all: "All nodes that store the topic",
	},
};

/** @param {{topic: Api.Topic}} props */
export function Publisher({ topic }) {
	const { copy } = useStore(route).query;
	return copy ? h(Republisher, { key: copy, topic, position: copy }) : h(Editor, { topic });
}

/** @param {{topic: Api.Topic, position: string}} props */
function Republisher({ topic, position }) {
	// The original is read once. Compaction may delete it as soon as the copy is published.
	const original = useRef(/** @type {Api.Message | undefined} */ (undefined));
	const query = useQuery(original.current ? null : getMessage(topic.name, position));
	original.current ??= query.data && recordAt(query.data, position);
	return original.current ? h(Editor, { topic, original: original.current }) : loaded(query, missingMessage);
}

/** @param {{topic: Api.Topic, original?: Api.Message}} props */
function Editor({ topic, original }) {
	const [draft, setDraft] = useState(() => (original ? draftOf(original) : BLANK));
	const [{ partition, acks, id, ...timing }, bind] = useFields({
		partition: "",
		acks: "",
		id: "",
		delivery: "",
		delay: "",
		time: "",
	});
	const [receipt, setReceipt] = useState(/** @type {Api.Receipt | undefined} */ (undefined));
	/** @param {Partial<typeof draft>} changes */
	const change = (changes) => setDraft((old) => ({ ...old, ...changes }));
	const { key, message, headers } = draft;
	const isLeader = topic.mode === "leader";
	const fileName = message.format === "file" ? message.file?.name : undefined;
	const call = () =>
		publish(
			{ ...requestOf(topic.name, draft, isLeader ? partition : ""), id: id || undefined, ...scheduleOf(timing) },
			(acks in ACKS[topic.mode] && acks) || undefined,
			fileName,
		);
	const addHeader = () => change({ headers: [...headers, { name: "", value: BLANK.message, isAdded: true }] });
	return box(
		"columns top",
		card(
			{ title: original ? `Copy of partition ${original.partition}, offset ${original.offset}` : "New message" },
			form(
				{ verb: "Publish", call, onDone: setReceipt, denied: denial(topic, "write", "this topic") },
				h(ValueInput, {
					label: "Message",
					rows: 7,
					nullLabel: "Null",
					value: message,
					onValue: (value) => change({ message: value }),
				}),
				h(ValueInput, {
					label: "Key",
					nullLabel: "None",
					hint: isLeader ? "Messages with the same key keep their order." : undefined,
					value: key,
					onValue: (value) => change({ key: value }),
				}),
				headerRows(headers, (changed) => change({ headers: changed })),
				headers.length > EDITABLE_HEADERS_MAX &&
					muted(`The other ${headers.length - EDITABLE_HEADERS_MAX} stay as they are.`),
				headers.length < EDITABLE_HEADERS_MAX &&
					box("buttons", h(Button, { symbol: "plus", onClick: addHeader }, "Add header")),
				h(Input, {
					label: "Message id",
					placeholder: "none",
					hint: "A repeat within five minutes is stored only once.",
					...bind("id"),
				}),
				deliveryRow(timing.delivery, bind),
				box(
					"row",
					h(Select, { label: "Wait for the disks of", options: ACKS[topic.mode], ...bind("acks") }),
					isLeader && h(Input, { label: "Partition", placeholder: "automatic", ...bind("partition") }),
				),
			),
		),
		h(Receipt, { topic, receipt }),
	);
}

/** @param {string} delivery @param {(name: "delivery" | "delay" | "time") => Pick<import("../../ui/fields.js").Field, "value" | "onValue">} bind */
const deliveryRow = (delivery, bind) =>
	box(
		"row",
		h(Select, {
			label: "Deliver",
			options: { "": "Now", delay: "After a delay", time: "At a time" },
			...bind("delivery"),
		}),
		delivery === "delay" && h(Input, { label: "Delay", hint: "Such as 30s, 10m or 7d.", ...bind("delay") }),
		delivery === "time" &&
			h(Input, { label: "Time", hint: `In ${TIME_ZONE}, such as 2027-01-31 14:30.`, ...bind("time") }),
	);

/** @param {import("./draft.js").Header[]} headers @param {(headers: import("./draft.js").Header[]) => void} onChange */
const headerRows = (headers, onChange) =>
	headers
		.slice(0, EDITABLE_HEADERS_MAX)
		.map((header, at) =>
			box(
				"header-row",
				h(Input, {
					label: `Header ${at + 1}`,
					value: header.name,
					onValue: (name) => onChange(headers.with(at, { ...header, name })),
				}),
				h(ValueInput, {
					label: `Value ${at + 1}`,
					nullLabel: "Null",
					value: header.value,
					onValue: (value) => onChange(headers.with(at, { ...header, value })),
				}),
				h(Button, {
					kind: "quiet",
					symbol: "close",
					label: `Remove header ${at + 1}`,
					onClick: () => onChange(headers.toSpliced(at, 1)),
				}),
			),
		);
