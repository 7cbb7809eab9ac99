// Pausing a queue, and redriving or discarding its failed messages.

import { configureQueue, discardFailed, redrive } from "../../api/calls/queues.js";
import { denial } from "../../app/context.js";
import { replaceQuery } from "../../app/router.js";
import { count, counted, parseCount } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { box, plain } from "../../ui/elements.js";
import { Input, useFields } from "../../ui/fields.js";
import { form } from "../../ui/form.js";
import { toast } from "../../ui/toasts.js";
import { h } from "../../vendor/preact.js";

/** @param {Api.Group} group @param {Api.Queue} queue */
export function pauseButton(group, { config: { paused } }) {
	const verb = paused ? "Resume" : "Pause";
	const call = () => configureQueue(group.name, { paused: !paused });
	const text = paused
		? "Workers get messages again."
		: "Workers get no more messages, but can finish those that they have.";
	const onClick = () =>
		openDialog(
			[`${verb} `, plain(group.name)],
			form({ verb: `${verb} queue`, call, done: `${verb}d the queue` }, h("p", null, text)),
		);
	return h(Button, { symbol: paused ? "play" : "pause", denied: denial(group, "alter", "this queue"), onClick }, verb);
}

/** @param {Api.Group} group @param {Api.Queue} queue */
export function failedActions(group, { failed }) {
	const { name } = group;
	const denied = denial(group, "alter", "this queue") ?? (failed === 0 ? "No message has failed." : undefined);
	const askToRedrive = () => openDialog("Redrive failed messages", h(Redrive, { name, failed }));
	const askToDiscard = () => openDialog(["Discard the failed messages of ", plain(name)], discarding(name, failed));
	return box(
		"buttons",
		h(Button, { kind: "primary", symbol: "redo", denied, onClick: askToRedrive }, "Redrive"),
		h(Button, { kind: "danger", denied, onClick: askToDiscard }, "Discard"),
	);
}

/** @param {{name: string, failed: number}} props */
function Redrive({ name, failed }) {
	const [{ max }, bind] = useFields({ max: "" });
	return form(
		{ verb: "Redrive messages", call: () => redrive(name, parseCount(max, "The number")), onDone: report("Redrove") },
		h(
			"p",
			null,
			"The queue delivers the messages again, each with all its attempts. Other readers of the topic do not get them.",
		),
		h(Input, {
			label: "Number of messages",
			placeholder: `all ${count(failed)}`,
			hint: "Oldest first.",
			...bind("max"),
		}),
	);
}

/** @param {string} name @param {number} failed */
const discarding = (name, failed) =>
	form(
		{
			verb: "Discard messages",
			call: () => discardFailed(name),
			onDone: report("Discarded"),
			isDangerous: true,
			typedName: name,
		},
		h(
			"p",
			null,
			`The queue gives up all failed messages, now ${count(failed)}, and cannot redrive them. They stay in their topics.`,
		),
	);

/** One request may stop early, so the report includes the rest. @param {string} verb */
const report =
	(verb) =>
	(/** @type {Api.Redriven} */ { count: done, remaining }) => {
		replaceQuery({ after: null });
		const rest = remaining > 0 ? `; ${count(remaining)} still failed` : "";
		toast(remaining > 0 ? "warn" : "good", `${verb} ${counted(done, "message")}${rest}`);
	};
