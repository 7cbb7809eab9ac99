// Pausing and purging a queue, and redriving or discarding its messages.

import { configureQueue, discardFailed, disposeOf, purgeQueue, redrive } from "../../api/calls/queues.js";
import { denial } from "../../app/context.js";
import { replaceQuery } from "../../app/router.js";
import { count, counted, listed, parseCount } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { box, muted, plain } from "../../ui/elements.js";
import { Input, useFields } from "../../ui/fields.js";
import { form } from "../../ui/form.js";
import { toast } from "../../ui/toasts.js";
import { h } from "../../vendor/preact.js";
import { positionOf } from "../messages/table.js";

const FINISHED_REMARK = "The records stay in their topic, unless it deletes consumed messages.";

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
export function purgeButton(group, { backlog }) {
	const { name } = group;
	const amount = backlog === null ? "" : `, now ${counted(backlog, "message")}`;
	const onClick = () =>
		openDialog(
			["Purge ", plain(name)],
			form(
				{
					verb: "Purge queue",
					call: () => purgeQueue(name),
					done: "Purged the queue",
					isDangerous: true,
					typedName: name,
				},
				h("p", null, `The queue gives up its backlog${amount}. No worker gets those messages.`),
				h("p", null, "Leased and failed messages stay, and the workers keep running. ", FINISHED_REMARK),
			),
		);
	return h(Button, { kind: "danger", denied: denial(group, "alter", "this queue"), onClick }, "Purge");
}

/** @param {string} name @param {Api.QueueMessage[]} chosen @param {() => void} clear */
export function chosenActions(name, chosen, clear) {
	const denied = chosen.length === 0 ? "Select messages first." : undefined;
	const isRedrivable = chosen.every(({ state }) => state === "failed" || state === "waiting");
	const subject = `${counted(chosen.length, "message")} (${listed(chosen.map(positionOf))})`;
	/** @param {"Redrive" | "Discard"} verb @param {string} past @param {string} text */
	const ask = (verb, past, text) => () => {
		const call = () => disposeOf(name, verb === "Redrive" ? "redrive" : "discard", chosen);
		/** @param {Api.Redriven} response */
		function onDone({ count: done }) {
			clear();
			const rest = done < chosen.length ? `; ${count(chosen.length - done)} had already been leased or finished` : "";
			toast(rest ? "warn" : "good", `${past} ${counted(done, "message")}${rest}`);
		}
		const action = { verb: `${verb} messages`, call, onDone, isDangerous: verb === "Discard" };
		openDialog(`${verb} the selected messages`, form(action, h("p", null, text)));
	};
	const askToRedrive = ask("Redrive", "Redrove", `The queue delivers ${subject} again, without further delay.`);
	const askToDiscard = ask(
		"Discard",
		"Discarded",
		`The queue gives up ${subject}, and cannot redrive them. ${FINISHED_REMARK}`,
	);
	const notRedrivable = isRedrivable ? undefined : "Only failed and waiting messages can be redriven.";
	return box(
		chosen.length > 0 ? "toolbar selection active" : "toolbar selection",
		h(Button, { symbol: "redo", denied: denied ?? notRedrivable, onClick: askToRedrive }, "Redrive selected"),
		h(Button, { kind: "danger", denied, onClick: askToDiscard }, "Discard selected"),
		muted(`${count(chosen.length)} selected`),
	);
}

/** @param {Api.Group} group @param {Api.Queue} queue */
export function failedActions(group, { failed }) {
	const { name } = group;
	const denied = denial(group, "alter", "this queue") ?? (failed === 0 ? "No message has failed." : undefined);
	const askToRedrive = () => openDialog("Redrive failed messages", h(Redrive, { name, failed }));
	const askToDiscard = () => openDialog(["Discard the failed messages of ", plain(name)], discarding(name, failed));
	return box(
		"buttons",
		h(Button, { kind: "primary", symbol: "redo", denied, onClick: askToRedrive }, "Redrive all"),
		h(Button, { kind: "danger", denied, onClick: askToDiscard }, "Discard all"),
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
			`The queue gives up all failed messages, now ${count(failed)}, and cannot redrive them. ${FINISHED_REMARK}`,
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
