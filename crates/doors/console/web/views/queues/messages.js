// A queue's open or failed messages, a page at a time.

import { listQueueMessages } from "../../api/calls/queues.js";
import { getTopic } from "../../api/calls/topics.js";
import { useQuery } from "../../api/query.js";
import { useStore } from "../../api/store.js";
import { REFRESH_MS, denial } from "../../app/context.js";
import { route } from "../../app/router.js";
import { visible } from "../../text/escapes.js";
import { byHeadline, headline } from "../../text/reasons.js";
import { TIME_ZONE, localTime } from "../../text/time.js";
import { count, counted, duration } from "../../text/units.js";
import { box, empty, lines, muted, notice, plain, sentence } from "../../ui/elements.js";
import { Checkbox, Filter, Select } from "../../ui/fields.js";
import { loaded } from "../../ui/page.js";
import { Pager, table } from "../../ui/table.js";
import { useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { ContentsDrawer } from "../messages/contents.js";
import { PREVIEW_BYTES } from "../messages/feed.js";
import { contentColumns, positionOf, timeOf } from "../messages/table.js";
import { chosenActions } from "./actions.js";

export const STATES = { ready: "Ready", blocked: "Blocked", leased: "Leased", waiting: "Waiting" };

/** @type {Record<string, string>} */
const EXPLANATIONS = {
	open: "A queue opens messages as its workers need them. The rest of the backlog stays in the topic.",
	ready: "A message is ready when the next take can get it.",
	blocked: "A message is blocked while an earlier one with its key is unfinished.",
	leased: "A worker holds a lease while it processes a message.",
	waiting: "A message waits between a nack and its next attempt.",
	failed: "A message fails when a worker rejects it, or after its last attempt.",
};

/** @param {{name: string, queue: Api.Queue, state?: string, maySelect: boolean}} props */
export function QueueMessages({ name, queue, state, maySelect }) {
	const { after } = useStore(route).query;
	const topic = useQuery(queue.topic === null ? null : getTopic(queue.topic));
	const denied = topic.data && denial(topic.data, "read", "the queue's topic");
	// The failed topic may have messages even after the queue's topic was deleted.
	const mayList = !denied && Boolean(topic.data ?? topic.error);
	const query = useQuery(mayList ? listQueueMessages(name, { state, after }, PREVIEW_BYTES) : null, REFRESH_MS);
	const [opened, open] = useState(/** @type {Api.QueueMessage | null} */ (null));
	const { rows, controls } = useSearch(query.data?.messages ?? []);
	const selection = useSelection(rows);
	if (queue.topic === null) return muted("There are no messages that you may see.");
	if (denied) return empty("key", "You may not read these messages", denied);
	const kind = state ?? "open";
	const total = Object.entries(queue).find(([field]) => field === state)?.[1];
	return h(
		Fragment,
		null,
		loaded(query, ({ messages, next }) => [
			state === "failed" && controls,
			maySelect && messages.length > 0 && chosenActions(name, selection.chosen, selection.clear),
			table({
				label: "Messages",
				classes: "messages",
				rows,
				empty:
					messages.length > 0
						? muted("No message on this page matches.")
						: empty("check", `No ${kind} messages${after || next ? " on this page" : ""}`, EXPLANATIONS[kind]),
				// A message may have failed, and been copied, more than once.
				keyOf: (it) => `${positionOf(it)} ${messages.indexOf(it)}`,
				columns: [...(maySelect ? [selection.column] : []), ...columnsOf(state, messages.some(failedAt), open)],
			}),
			(next || after) &&
				h(Pager, {
					summary: typeof total === "number" ? counted(total, `${kind} message`) : "Oldest first",
					name: "after",
					next: next && !query.isStale ? { after: next } : undefined,
				}),
		]),
		opened &&
			h(MessageDrawer, { opened, wholePage: listQueueMessages(name, { state, after }), onClose: () => open(null) }),
	);
}

/** Narrows the page to one reason, or to a text. @param {Api.QueueMessage[]} messages */
function useSearch(messages) {
	const [search, setSearch] = useState("");
	const [wanted, setWanted] = useState("");
	const groups = byHeadline(messages.map((it) => it.reason ?? "–"));
	// The prefix keeps the options in order, even if a reason is a number.
	const options = Object.fromEntries(groups.map(([text, n]) => [`:${text}`, `${count(n)} × ${visible(text)}`]));
	const reason = Object.hasOwn(options, wanted) ? wanted : "";
	const rows = messages.filter((it) => {
		const texts = [it.reason, it.consumer, it.record?.key, it.record?.message];
		const isFound = !search || texts.some((text) => text?.toLowerCase().includes(search.toLowerCase()));
		return isFound && (!reason || reason === `:${headline(it.reason ?? "–")}`);
	});
	const controls = box(
		"toolbar halves",
		h(Filter, { label: "Search this page", value: search, onValue: setSearch }),
		h(Select, {
			label: "Reason",
			isBare: true,
			options: { "": "All reasons", ...options },
			value: reason,
			onValue: setWanted,
		}),
	);
	return { rows, controls: messages.length > 0 && controls };
}

/** Lets the user select among the messages on the page. One that is leased or leaves the page does not count. @param {Api.QueueMessage[]} messages */
function useSelection(messages) {
	const [positions, setPositions] = useState(/** @type {string[]} */ ([]));
	const selectable = messages.filter(({ state }) => state !== "leased");
	const chosen = selectable.filter((it) => positions.includes(positionOf(it)));
	/** @param {string} label @param {Api.QueueMessage[]} covered */
	function checkbox(label, covered) {
		const own = covered.map(positionOf);
		const others = chosen.map(positionOf).filter((it) => !own.includes(it));
		const value = covered.length > 0 && covered.every((it) => chosen.includes(it));
		return h(Checkbox, {
			label,
			isBare: true,
			value,
			onValue: (isOn) => setPositions(isOn ? [...others, ...own] : others),
		});
	}
	/** @type {import("../../ui/table.js").Column<Api.QueueMessage>} */
	const column = [
		checkbox("Select all on this page", selectable),
		(it) => it.state !== "leased" && checkbox(`Select ${positionOf(it)}`, [it]),
		"select",
	];
	return { chosen, column, clear: () => setPositions([]) };
}

/**
 * Shows a message of the list. If it was truncated, loads its page in full, because no route reads a single one.
 * @param {{opened: Api.QueueMessage, wholePage: Call<Api.QueueMessages>, onClose: () => void}} props
 */
function MessageDrawer({ opened, wholePage, onClose }) {
	const { data, error } = useQuery(opened.truncated ? wholePage : null);
	const whole = data?.messages.find(
		(it) => positionOf(it) === positionOf(opened) && it.record?.timestamp === opened.record?.timestamp,
	);
	const why = error ? error.message : data ? "The message has left this page." : "The rest is loading.";
	const remark = opened.truncated && !whole && notice("info", "This shows only the beginning.", sentence(why));
	return h(ContentsDrawer, {
		title: "Message",
		facts: factsOf(opened),
		record: (whole ?? opened).record,
		remark,
		onClose,
	});
}

/** Returns the time of a failure, which only the failed topic stores. @param {Api.QueueMessage} message */
const failedAt = (message) => (message.in_failed_topic ? Number(message.record?.headers["hark-failed-at"]) : NaN);

/** @param {string | undefined} state @param {boolean} hasFailureTime @param {(message: Api.QueueMessage) => void} open */
function columnsOf(state, hasFailureTime, open) {
	const hasReason = state === "failed" || state === "waiting";
	const hasTimer = !state || state === "leased" || state === "waiting";
	/** @type {(import("../../ui/table.js").Column<Api.QueueMessage> | false)[]} */
	const columns = [
		["Position", (it) => h("button", { class: "link", onClick: () => open(it) }, positionOf(it)), "opener"],
		!state && ["State", (it) => it.state],
		["Worker", (it) => plain(it.consumer ?? "–"), state === "leased" ? "key" : "key minor"],
		hasTimer && ["Time left", (it) => (it.remaining_ms === undefined ? "–" : duration(it.remaining_ms)), "number"],
		["Attempts", (it) => count(it.attempts), "number minor"],
		state === "failed" && !hasFailureTime && ["Published", (it) => it.record && timeOf(it.record.timestamp), "minor"],
		hasFailureTime && ["Failed at", (it) => (failedAt(it) ? timeOf(failedAt(it)) : "–"), "minor"],
		hasReason && ["Reason", (it) => plain(headline(it.reason ?? "–")), "wide reason"],
		...contentColumns((/** @type {Api.QueueMessage} */ it) => it.record),
	];
	return columns.filter((column) => column !== false);
}

/** @param {Api.QueueMessage} message @returns {import("../messages/contents.js").Facts} */
function factsOf(message) {
	const { partition, offset, state, attempts, consumer, reason, in_failed_topic: isCopied, record } = message;
	const time = (/** @type {number} */ ms) => [localTime(ms), " ", muted(TIME_ZONE)];
	return [
		["State", isCopied ? "failed, and moved to the failed topic" : state],
		reason !== undefined && ["Reason", lines(reason.trimEnd())],
		failedAt(message) > 0 && ["Failed at", time(failedAt(message))],
		["Attempts", count(attempts)],
		consumer !== undefined && ["Worker", plain(consumer)],
		record && ["Time", time(record.timestamp)],
		["Position", `partition ${partition}, offset ${offset}`],
	];
}
