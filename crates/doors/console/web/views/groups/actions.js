// Resetting and deleting a group.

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
import { topicsOf } from "./list.js";

/** @param {Api.Group} group */
export function groupActions(group) {
	const reset = () => openDialog(["Reset ", plain(group.name)], h(Reset, { group }));
	const remove = () => openDialog(["Delete ", plain(group.name)], deletion(group));
	return [
		h(Button, { denied: denial(group, "alter", "this group"), onClick: reset }, "Reset"),
		h(Button, { kind: "danger", denied: denial(group, "delete", "this group"), onClick: remove }, "Delete"),
	];
}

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
	const call = () => resetGroup(group.name, required(topic, "a topic"), target || parsePosition(position, opened));
	return form(
		{ verb: "Reset group", call, done: "The group has its new position" },
		membersWarning(group),
		h(
			"p",
			null,
			"The group continues from the new position in every partition. It skips or repeats the messages in between.",
		),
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
			verb: "Delete group",
			call: () => deleteGroup(group.name),
			done: `Deleted ${group.name}`,
			onDone: () => navigate(href(["groups"])),
			isDangerous: true,
			typedName: group.name,
		},
		membersWarning(group),
		h("p", null, "This deletes the group's positions. The messages stay."),
	);
