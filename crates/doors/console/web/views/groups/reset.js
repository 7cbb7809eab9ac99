// Moves the position of a consumer group or a queue, with a preview of what a group skips or repeats.

import { getGroup, resetGroup } from "../../api/calls/groups.js";
import { getTopic, suggestTopics } from "../../api/calls/topics.js";
import { useQuery } from "../../api/query.js";
import { now } from "../../api/session.js";
import { REFRESH_MS, denial } from "../../app/context.js";
import { parsePosition } from "../../text/time.js";
import { InputError, count, counted } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { box, muted, notice, plain, span } from "../../ui/elements.js";
import { Input, Segments, Select, useFields } from "../../ui/fields.js";
import { form, required } from "../../ui/form.js";
import { loaded } from "../../ui/page.js";
import { table } from "../../ui/table.js";
import { TopicInput } from "../../ui/topic-input.js";
import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { POSITION_HINT, endOf } from "../messages/jump.js";
import { topicsOf } from "./list.js";

/** @typedef {import("../../api/calls/groups.js").Reset} ResetRequest @typedef {Api.Group["commits"][number]} Position */

/** @param {Api.Group} group */
export const kindOf = ({ queue }) => (queue ? "queue" : "group");

/** @param {Api.Group} group */
export const membersWarning = ({ members }) =>
	members.length > 0 &&
	notice("warn", "Stop the group's consumers first.", "The node refuses this while the group has members.");

/** @param {{group: Api.Group}} props */
export function Reset({ group }) {
	const [values, bind] = useFields({
		topic: topicsOf(group)[0] ?? "",
		partition: "",
		target: "earliest",
		position: "",
	});
	// An age counts from when the form was opened, so that the commands shown do not keep changing.
	const [opened] = useState(now);
	const name = values.topic.trim();
	const topic = useTopic(name);
	const kind = kindOf(group);
	// A chosen partition stays among the options, so that another topic cannot widen the reset unnoticed.
	const partitions = [...(topic?.partitions ?? []), ...positionsIn(group, name).values()].map((it) =>
		String(it.partition),
	);
	const options = Object.fromEntries([...partitions, values.partition].map((it) => [it, `Partition ${it}`]));
	const request = () => ({
		topic: required(name, "a topic"),
		from: values.target || parsePosition(values.position, opened, endOf(topic)),
		partition: values.partition ? Number(values.partition) : undefined,
	});
	const call = () => resetGroup(group.name, request());
	return form(
		{ verb: `Reset ${kind}`, call, done: `The ${kind} has its new position`, isDangerous: Boolean(group.queue) },
		h(
			"p",
			null,
			`The ${kind} continues from the new position${values.partition ? "" : " in every partition"}. It skips or repeats the messages in between.`,
		),
		group.queue && notice("warn", "The queue gives up its open messages.", "That includes leased and failed ones."),
		h(TopicInput, { label: "Topic", ...bind("topic") }),
		!group.queue &&
			h(Select, { label: "Partition", options: { ...options, "": "All partitions" }, ...bind("partition") }),
		h(Segments, {
			label: "Reset to",
			options: { earliest: "Start", latest: "End", "": "Time or offset" },
			...bind("target"),
		}),
		!values.target && h(Input, { label: "Position", hint: POSITION_HINT, ...bind("position") }),
		!group.queue && h(Preview, { group, request: topic && ifValid(request) }),
	);
}

/** Describes a topic. While a name is being typed, it is not a topic yet. @param {string} name */
function useTopic(name) {
	const names = useQuery(name ? suggestTopics(name.slice(0, 249)) : null);
	const mayExist = !names.isStale && (names.data?.topics.includes(name) || names.data?.next !== undefined);
	const { data } = useQuery(mayExist ? getTopic(name) : null);
	return data?.name === name ? data : undefined;
}

/** @param {() => ResetRequest} request */
function ifValid(request) {
	try {
		return request();
	} catch (error) {
		if (error instanceof InputError) return undefined;
		throw error;
	}
}

/** Returns the button that moves a group past the next message of one partition. @param {Api.Group} group @param {Position} position */
export function skipButton(group, { topic, partition, offset }) {
	const request = { topic, partition, from: String(offset + 1) };
	const onClick = () =>
		openDialog(
			"Skip one message",
			form(
				{
					verb: "Skip message",
					call: () => resetGroup(group.name, request),
					done: `The group continues at offset ${request.from}`,
				},
				h(
					"p",
					null,
					plain(group.name),
					` skips offset ${offset} in partition ${partition} of `,
					plain(topic),
					". The message stays in the topic.",
				),
				h(Preview, { group, request }),
			),
		);
	const label = `Skip one message: ${topic}, partition ${partition}`;
	return h(
		Button,
		{ kind: "quiet", label, denied: denial(group, "alter", "this group"), onClick },
		span("", "Skip", span("minor", " one message")),
	);
}

/** Compares the group's current positions with those of a dry run. @param {{group: Api.Group, request?: ResetRequest}} props */
function Preview({ group, request }) {
	const current = useQuery(getGroup(group.name), REFRESH_MS).data ?? group;
	const warning = membersWarning(current);
	const query = useQuery(request && !warning ? resetGroup(group.name, { ...request, dry_run: true }) : null);
	if (warning || !request) return warning || null;
	return loaded(query.isStale ? {} : query, (result) => {
		const before = positionsIn(current, request.topic);
		const moves = [...positionsIn(result, request.topic).values()]
			.filter(({ partition }) => request.partition === undefined || partition === request.partition)
			.sort((a, b) => a.partition - b.partition)
			.map((to) => ({ from: before.get(to.partition), to, distance: distanceOf(before.get(to.partition), to) }));
		/** @param {number} sign */
		const total = (sign) => moves.reduce((sum, { distance }) => sum + Math.max(0, sign * (distance ?? 0)), 0);
		const isPartial = moves.some(({ from, distance }) => from && distance === null);
		const summary = `Skips ${counted(total(1), "message")} and repeats ${count(total(-1))}${isPartial ? ", not counting unavailable partitions" : ""}.`;
		return box(
			"preview",
			h("p", { role: "status" }, h("strong", null, summary)),
			table({
				label: "Preview",
				rows: moves,
				pageRows: 8,
				keyOf: (it) => it.to.partition,
				columns: [
					["Partition", (it) => it.to.partition],
					["From", (it) => it.from?.offset ?? "–", "number"],
					["To", (it) => it.to.offset, "number"],
					["Messages", (it) => (it.from ? effectOf(it.distance) : muted("first position")), "number"],
				],
			}),
		);
	});
}

/** Returns a group's positions in a topic, by partition. @param {Api.Group} group @param {string} topic */
const positionsIn = ({ commits, uncommitted = [] }, topic) =>
	new Map([...uncommitted, ...commits].filter((it) => it.topic === topic).map((it) => [it.partition, it]));

/**
 * Returns the number of messages skipped, negative if they are repeated, or null if it is unknown. Offsets may jump or be
 * deleted, so this compares lags, less what was published between the two descriptions.
 * @param {Position | undefined} from @param {Position} to
 */
function distanceOf(from, to) {
	if (from?.offset === to.offset) return 0;
	if (from?.lag == null || to.lag === null) return null;
	return from.lag - to.lag + ((to.end ?? 0) - (from.end ?? 0));
}

/** @param {number | null} distance */
const effectOf = (distance) =>
	distance
		? `${count(Math.abs(distance))} ${distance > 0 ? "skipped" : "repeated"}`
		: muted(distance === 0 ? "no change" : "unknown");
