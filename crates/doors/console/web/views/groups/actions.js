// The buttons of a consumer group or a queue, and its deletion.

import { deleteGroup } from "../../api/calls/groups.js";
import { denial } from "../../app/context.js";
import { href, navigate } from "../../app/router.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { notice, plain } from "../../ui/elements.js";
import { form } from "../../ui/form.js";
import { h } from "../../vendor/preact.js";
import { pauseButton, purgeButton } from "../queues/actions.js";
import { Reset, kindOf, membersWarning } from "./reset.js";

/** @param {Api.Group} group */
export function groupActions(group) {
	const reset = () => openDialog(["Reset ", plain(group.name)], h(Reset, { group }));
	const remove = () => openDialog(["Delete ", plain(group.name)], deletion(group));
	const noun = `this ${kindOf(group)}`;
	return [
		group.queue && pauseButton(group, group.queue),
		h(Button, { denied: denial(group, "alter", noun), onClick: reset }, "Reset"),
		group.queue && purgeButton(group, group.queue),
		h(Button, { kind: "danger", denied: denial(group, "delete", noun), onClick: remove }, "Delete"),
	];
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
