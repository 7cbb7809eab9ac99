// The guarantees of both modes, the switch between them, and its progress.

import { getProgress, switchMode } from "../../api/calls/topics.js";
import { useQuery } from "../../api/query.js";
import { denial } from "../../app/context.js";
import { href } from "../../app/router.js";
import { useLabels } from "../../cube/nodes.js";
import { count, counted, parseCount } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import {
	age,
	badge,
	box,
	card,
	commas,
	definitions,
	icon,
	link,
	muted,
	notice,
	plain,
	span,
} from "../../ui/elements.js";
import { Input } from "../../ui/fields.js";
import { form } from "../../ui/form.js";
import { useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { PROGRESS_MS } from "./replicas.js";

export const MODES = {
	leader: {
		title: "Leader",
		summary: "No acknowledged message is lost, and each partition has one order.",
		writes: "The leader of each partition",
		split: "Only the side with most in-sync replicas accepts messages",
		acknowledged: "On the disks of all in-sync replicas",
		loss: "Nothing is lost, with two or more replicas",
		order: "Per partition, and so per key",
	},
	gossip: {
		title: "Gossip",
		summary: "Every node accepts messages, even when it is cut off, and all replicas converge.",
		writes: "Every node",
		split: "Both sides accept messages, and converge afterwards",
		acknowledged: "On the disk of the accepting node, or more on request",
		loss: "Messages that had not reached another node are lost",
		order: "Per publishing node",
	},
};

/** @param {{topic: Api.Topic}} props */
export function ModeSwitch({ topic }) {
	const change = useQuery(getProgress(topic.name), PROGRESS_MS).data?.switch;
	return h(
		Fragment,
		null,
		box("columns", modeCard(topic, "leader"), modeCard(topic, "gossip")),
		change && h(SwitchProgress, { topic, change }),
	);
}

/** @param {Api.Topic} topic @param {Api.Mode} mode */
function modeCard(topic, mode) {
	const { title, summary, writes, split, acknowledged, loss, order } = MODES[mode];
	const onClick = () => openDialog(`Switch to ${mode} mode`, h(Confirmation, { topic, mode }));
	const aside =
		topic.mode === mode
			? badge("good", "current mode")
			: h(Button, { kind: "primary", denied: denial(topic, "alter", "this topic"), onClick }, `Switch to ${mode}`);
	return card(
		{ title: span(`mode-title ${mode}`, icon(mode), title), aside },
		box(
			"stack",
			h("p", null, summary),
			definitions("facts", [
				["Accepts writes", writes],
				["Network partition", split],
				["Acknowledged", acknowledged],
				["A disk is lost", loss],
				["Order", order],
			]),
		),
	);
}

/** @param {{topic: Api.Topic, mode: Api.Mode}} props */
function Confirmation({ topic, mode }) {
	const [value, onValue] = useState("");
	return form(
		{ verb: "Switch now", call: () => switchMode(topic.name, mode, parseCount(value, "Partitions")) },
		h(
			"p",
			null,
			"The topic stays in use. Publishers pause briefly, and readers receive all earlier messages first. Keys may move between partitions, which can reorder them for Kafka consumers that are behind.",
		),
		mode === "leader"
			? h(Input, { label: "Partitions", placeholder: "as many as Kafka clients see", value, onValue })
			: notice("warn", "The guarantee changes.", "By default, a message is then acknowledged when it is on one disk."),
	);
}

/** @param {{topic: Api.Topic, change: NonNullable<Api.Progress["switch"]>}} props */
function SwitchProgress({ topic, change }) {
	const { from, to, time, done, nodes, groups, groups_total: groupCount, groups_incomplete: isIncomplete } = change;
	const label = useLabels(topic.node_names);
	const switched = nodes.filter((node) => node.state === "switched").length;
	const nodeBadges = nodes.map(({ node, state }) =>
		state === "switched"
			? badge("good", plain(label(node)))
			: badge(state === "pending" ? "warn" : "bad", [plain(label(node)), `: ${state}`]),
	);
	const groupLinks = groups.map(({ name, remaining }) => [
		link(href(["groups", name]), plain(name)),
		` (${count(remaining)} to go)`,
	]);
	/** @param {boolean} isDone @param {string} title @param {Child} detail */
	const step = (isDone, title, detail) =>
		h(
			"li",
			{ class: isDone ? "done" : "" },
			span("disc", isDone && icon("check"), span("unseen", isDone ? "Done:" : "Waiting:")),
			box("", h("strong", null, title), box("detail", detail)),
		);
	return card(
		{
			title: from === to ? "Change of partitions" : `Switch from ${from} to ${to}`,
			aside: h("span", { role: "status" }, done ? badge("good", "complete") : badge("info", "in progress")),
		},
		h(
			"ol",
			{ class: "steps" },
			step(true, "The cluster has agreed on the change", muted(age(time, " ago"))),
			step(
				switched === nodes.length,
				`${switched} of ${counted(nodes.length, "node")} switched`,
				box("buttons", nodeBadges),
			),
			groupCount > 0
				? step(false, `${counted(groupCount, "group")} still reading earlier messages`, commas(groupLinks))
				: step(
						!isIncomplete,
						"Groups have finished the earlier messages",
						isIncomplete && muted("A coordinator does not respond."),
					),
		),
	);
}
