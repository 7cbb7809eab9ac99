// Deletes the messages of a topic, and keeps the topic.

import { browse } from "../../api/calls/messages.js";
import { deleteRecords, getTopic } from "../../api/calls/topics.js";
import { ApiError, send } from "../../api/http.js";
import { useQuery } from "../../api/query.js";
import { denial } from "../../app/context.js";
import { InputError, counted, listed } from "../../text/units.js";
import { muted, notice } from "../../ui/elements.js";
import { form } from "../../ui/form.js";
import { loaded } from "../../ui/page.js";
import { toast } from "../../ui/toasts.js";
import { h } from "../../vendor/preact.js";
import { isCompacted } from "./totals.js";

const PARALLEL_REQUESTS = 4;

/** @typedef {{partition: number, end: number}} Cut */

/** The node deletes only its own copy of an origin log, so the other nodes would still serve the messages. @param {Api.Topic} topic */
export const emptyDenial = ({ mode }) =>
	mode === "gossip" ? "A gossip topic cannot be emptied. Shorten its retention instead." : undefined;

/** Describes the topic once, so that the messages deleted are the ones counted. @param {{name: string}} props */
export const EmptyTopic = ({ name }) => loaded(useQuery(getTopic(name)), confirmation);

/** @param {Api.Topic} topic */
function confirmation(topic) {
	const { name, records = 0, partitions } = topic;
	const denied = emptyDenial(topic);
	if (denied) return h("p", null, denied);
	const skipped = partitions.filter(({ end }) => end === null).map(({ partition }) => String(partition));
	const warning =
		skipped.length > 0 &&
		notice(
			"warn",
			"Unavailable partitions keep their messages:",
			`${listed(skipped)}. Empty the topic again when they are back.`,
		);
	if (records === 0) return warning || h("p", null, "The topic has no messages.");
	const cuts = partitions.flatMap(({ partition, end }) => (end ? [{ partition, end }] : []));
	const [first = { partition: 0, end: 0 }] = cuts;
	const call = () => deleteRecords(name, first.partition, first.end);
	const messages = (isCompacted(topic) ? "up to " : "") + counted(records, "message");
	return form(
		{ verb: "Delete messages", call, run: () => deleteAll(topic, cuts), isDangerous: true, typedName: name },
		h(
			"p",
			null,
			`This deletes ${messages}, and cannot be undone. Groups and queues lose those that they have not finished.`,
		),
		h("p", null, "Settings, scheduled messages, and messages published since this dialog opened stay."),
		warning,
		topic.predecessors?.some((it) => it.mode === "gossip" && it.records > 0) &&
			notice(
				"warn",
				"Messages from the topic's time in gossip mode are deleted on one node only.",
				"Other nodes serve their copies until retention removes them.",
			),
		cuts.length > 1 && muted("Each partition takes one request. The command below is the first."),
	);
}

/** @param {Api.Topic} topic @param {Cut[]} cuts */
async function deleteAll(topic, cuts) {
	const { name, created } = topic;
	if ((await send(getTopic(name))).created !== created) {
		throw new InputError("The topic has been deleted and created again. Reopen this dialog.");
	}
	const all = [...cuts, ...(await removedPartitions(topic))];
	for (let at = 0; at < all.length; at += PARALLEL_REQUESTS) {
		const batch = all.slice(at, at + PARALLEL_REQUESTS);
		await Promise.all(batch.map(({ partition, end }) => send(deleteRecords(name, partition, end)))).catch((error) => {
			if (error instanceof ApiError && all.length > 1) error.message += ". Other partitions may be empty already";
			throw error;
		});
	}
	const left = topic.predecessors?.length ? earlierRecords(await send(getTopic(name))) : 0;
	if (left > 0)
		toast("warn", `${name} still has ${counted(left, "message")} from before a change of mode or partitions`);
	else toast("good", `Deleted the messages of ${name}`);
}

/** @param {Api.Topic} topic */
const earlierRecords = ({ predecessors = [] }) => predecessors.reduce((sum, it) => sum + it.records, 0);

/**
 * Finds the partitions that a change has removed, but that still hold messages. No description has their end offsets, so
 * this reads their last messages.
 * @param {Api.Topic} topic @returns {Promise<Cut[]>}
 */
async function removedPartitions(topic) {
	if (denial(topic, "read", "this topic")) return [];
	const current = new Set(topic.partitions.map((it) => it.partition));
	const most = Math.max(0, ...(topic.predecessors ?? []).map((it) => (it.records > 0 ? it.partitions : 0)));
	const cuts = [];
	for (let partition = 0; partition < most; partition++) {
		if (current.has(partition)) continue;
		const call = browse(topic.name, { partition: String(partition), max: 1, truncate: 1, subscribe: true });
		const page = await send(call).catch((error) => {
			// The origin logs of a gossip topic need not be numbered without gaps.
			if (!(error instanceof ApiError) || error.isTransient) throw error;
		});
		const [last] = page?.records ?? [];
		if (last) cuts.push({ partition, end: last.offset + 1 });
	}
	return cuts;
}
