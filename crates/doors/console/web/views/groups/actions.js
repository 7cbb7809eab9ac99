// Resetting and deleting a consumer group or a queue.

import { deleteGroup, resetGroup } from "../../api/calls/groups.js";
import { now } from "../../api/session.js";
import { denial } from "../../app/context.js";
import { href, navigate } from "../../app/router.js";
import { parsePosition } from "../../text/time.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { notice, plain } from "../../ui/elements.js";
import { Input, Segments, useFields } from "../../ui/fields.js";
import { form, required } from "../../ui/form.js";
import { TopicInput } from "../../ui/topic-input.js";
import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { POSITION_HINT } from "../messages/jump.js";
import { pauseButton } from "../queues/actions.js";
import { topicsOf } from "./list.js";

/** @param {Api.Group} group */
export function groupActions(group) {
	const reset = () => openDialog(["Reset ", plain(group.name)], h(Reset, { group }));
	const remove = () => openDialog(["Delete ", plain(group.name)], deletion(group));
	const noun = `this ${kindOf(group)}`;
	return [
		group.queue && pauseButton(group, group.queue),
		h(Button, { denied: denial(group, "alter", noun), onClick: reset }, "Reset"),
		h(Button, { kind: "danger", denied: denial(group, "delete", noun), onClick: remove }, "Delete"),
	];
}

/** @param {Api.Group} group */
const kindOf = ({ queue }) => (queue ? "queue" : "group");

/** @param {Api.Group} group */
const membersWarning = ({ members }) =>
	members.length > 0 &&
	notice("warn", "Stop the group's consumers first.", "The node refuses this while the group has members.");

/** @param {{group: Api.Group}} props */
function Reset({ group }) {
	const [{ topic, target, position }, bind] = useFields({
		topic: topicsOf(group)[0] ?? "",
		target: "earliest",
		position: "",
	});
	// An age counts from when the form was opened, so that the commands shown do not keep changing.
	const [opened] = useState(now);
	const kind = kindOf(group);
	const call = () => resetGroup(group.name, required(topic, "a topic"), target || parsePosition(position, opened));
	return form(
		{ verb: `Reset ${kind}`, call, done: `The ${kind} has its new position`, isDangerous: Boolean(group.queue) },
		membersWarning(group),
		h(
			"p",
			null,
			`The ${kind} continues from the new position in every partition. It skips or repeats the messages in between.`,
		),
		group.queue && notice("warn", "The queue gives up its open messages.", "That includes leased and failed ones."),
		h(TopicInput, { label: "Topic", ...bind("topic") }),
		h(Segments, {
			label: "Reset to",
			options: { earliest: "Start", latest: "End", "": "Time or offset" },
			...bind("target"),
		}),
		!target && h(Input, { label: "Position", hint: POSITION_HINT, ...bind("position") }),
	);
}

/** @param {Api.Group} group */
const deletion = (group) =>
	form(
		{
			verb: `Delete ${kindOf(group)}`,
			call: () => deleteGroup(group.name),
			done: `Deleted ${group.name}`,
			onDone: () => navigate(href(["groups"])),
			isDangerous: true,
			typedName: group.name,
		},
		membersWarning(group),
		group.queue &&
			group.queue.leased + group.queue.waiting_takes > 0 &&
			notice(
				"warn",
				"Stop the queue's workers first.",
				"The node refuses this while there are leases or waiting takes.",
			),
		h(
			"p",
			null,
			`This deletes the ${group.queue ? "queue's settings and progress" : "group's positions"}. The messages stay.`,
		),
	);
