// The messages of a topic: live, by page, from a position, or as the results of a search.

import { session } from "../../api/session.js";
import { useStore } from "../../api/store.js";
import { denial } from "../../app/context.js";
import { href, hrefWith, replaceQuery, route } from "../../app/router.js";
import { TIME_ZONE, positionText } from "../../text/time.js";
import { count, counted, listed } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { box, empty, link, muted, notice, span } from "../../ui/elements.js";
import { Filter, Select } from "../../ui/fields.js";
import { Loading, loaded } from "../../ui/page.js";
import { Pager } from "../../ui/table.js";
import { useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { MessageDrawer } from "./drawer.js";
import { isNewest, useFeed } from "./feed.js";
import { Jump } from "./jump.js";
import { messageTable } from "./table.js";

/** @typedef {import("./feed.js").Feed} Feed */

const PLACES = {
	"": "Everywhere",
	message: "In messages",
	key: "In keys",
	headers: "In headers",
	"exact-key": "Exact key",
	".": "JSON field",
};

/** Returns the request that the address describes. @returns {Api.Browse} */
export function currentFilter() {
	const { search, in: part, order, from, partition, cursor } = route.value.query;
	const position = cursor ? { cursor } : { from };
	return { search, search_in: search && part, order: order === "oldest" ? order : undefined, partition, ...position };
}

/** @param {{topic: Api.Topic}} props */
export function MessageBrowser({ topic }) {
	const denied = denial(topic, "read", "this topic");
	return denied ? box("card", empty("key", "You may not read these messages", denied)) : h(Messages, { topic });
}

/** @param {{topic: Api.Topic}} props */
function Messages({ topic }) {
	const { query } = useStore(route);
	const [isPaused, setPaused] = useState(false);
	const [subscribe, setSubscribe] = useState(false);
	const filter = currentFilter();
	const feed = useFeed(topic.name, { ...filter, subscribe }, isPaused || Boolean(query.record), topic.id);
	const rows = () =>
		feed.stored === false
			? notStored(() => setSubscribe(true))
			: feed.records.length > 0
				? messageTable(feed.records, { hrefOf: (record) => hrefWith({ record }), search: filter.search ?? undefined })
				: nothing(topic, filter, feed);
	const { outage } = useStore(session);
	const follow = isNewest(filter)
		? liveControls(isPaused, Boolean(outage || feed.error || feed.stored === false), setPaused)
		: [
				query.from && muted("From ", positionText(query.from)),
				h("a", { class: "button", href: hrefWith({ from: null, order: null, cursor: null }) }, "Back to live"),
			];
	return h(
		Fragment,
		null,
		box(
			"card",
			h(Toolbar, { topic, follow }),
			box("stack tight", warnings(feed), loaded({ data: feed, error: feed.error }, rows)),
			pager(filter, feed),
		),
		query.record && h(MessageDrawer, { key: query.record, topic, position: query.record }),
	);
}

/** @param {boolean} isPaused @param {boolean} isWaiting @param {(isPaused: boolean) => void} setPaused */
export const liveControls = (isPaused, isWaiting, setPaused) => [
	isPaused || isWaiting ? span("live paused", isPaused ? "Paused" : "Waiting") : span("live", "Live"),
	h(
		Button,
		{ symbol: isPaused ? "play" : "pause", onClick: () => setPaused(!isPaused) },
		isPaused ? "Resume" : "Pause",
	),
];

/** Phones show the filters on request, or if the address has one. @param {{topic: Api.Topic, follow: Child}} props */
function Toolbar({ topic, follow }) {
	const { query } = useStore(route);
	const [isUnfolded, setUnfolded] = useState(Boolean(query.in || query.partition || query.order));
	const fold = { class: "button fold", "aria-expanded": isUnfolded, onClick: () => setUnfolded(!isUnfolded) };
	/** @param {string} name */
	const bind = (name) => ({
		value: query[name] ?? "",
		onValue: (/** @type {string} */ value) => replaceQuery({ [name]: value, cursor: null }),
		isBare: true,
	});
	// The place of a JSON field is its path, which begins with a dot.
	const field = query.in?.startsWith(".") ? query.in.slice(1) : undefined;
	const onField = (/** @type {string} */ path) => bind("in").onValue(path.replace(/^(\$?\.)?/, "."));
	const partitions = Object.fromEntries(topic.partitions.map((it) => [it.partition, `Partition ${it.partition}`]));
	return box(
		"toolbar",
		h(Filter, { label: "Search messages", ...bind("search") }),
		h("button", fold, "Filters"),
		box(
			isUnfolded ? "filters" : "filters minor",
			h(Select, { label: "Search in", options: PLACES, ...bind("in"), ...(field !== undefined && { value: "." }) }),
			field !== undefined && h(Filter, { label: "Field, such as user.id", value: field, onValue: onField }),
			h(Select, { label: "Partition", options: { "": "All partitions", ...partitions }, ...bind("partition") }),
			h(Select, { label: "Order", options: { "": "Newest first", oldest: "Oldest first" }, ...bind("order") }),
			h(Button, { onClick: () => openDialog("Jump to a time or offset", h(Jump, { topic })) }, "Jump to…"),
		),
		box("buttons end", follow),
	);
}

/** @param {Pick<Feed, "unavailable" | "gaps">} feed */
export function warnings({ unavailable = [], gaps = [] }) {
	const missing = gaps.map((gap) => `${gap.from} to ${gap.to - 1} of partition ${gap.partition} (${gap.reason})`);
	return [
		unavailable.length > 0 &&
			notice(
				"warn",
				`Partition${unavailable.length > 1 ? "s" : ""} ${listed(unavailable.map((it) => String(it.partition)))} cannot be read now.`,
				"Some messages are missing from this list.",
			),
		gaps.length > 0 && notice("info", "Some messages no longer exist:", `offsets ${listed(missing)}.`),
	];
}

/** @param {() => void} onClick */
export const notStored = (onClick) =>
	empty(
		"gossip",
		"This node does not store the topic",
		"To show the messages, it copies all of them from other nodes, and keeps them until five minutes after the last read.",
		h(Button, { kind: "primary", onClick }, "Copy the messages here"),
	);

/** @param {Api.Topic} topic @param {Api.Browse} filter @param {Feed} feed */
function nothing(topic, filter, { isLoading, error, next }) {
	if (isLoading) return h(Loading, null);
	if (error) return null;
	if (filter.search) {
		const text = next
			? "The search stopped before the end of the topic."
			: /^(\.|exact)/.test(filter.search_in ?? "")
				? "The whole value must equal the text."
				: "The search is for the exact text, in any case.";
		return empty("search", "No message matches", text);
	}
	if (!isNewest(filter)) return empty("search", "No messages here", "Choose another position, or go back to live.");
	const action = link(href(["topics", topic.name, "publish"]), "Publish a message");
	return empty("send", "No messages yet", "New messages appear here as they arrive.", action);
}

/** @param {Api.Browse} filter @param {Feed} feed */
function pager({ search, order }, { records, next, scanned, skipped, isLoading, isTrimmed }) {
	const summary = [
		search
			? `${count(records.length)} found in ${counted(scanned, "message")}${isLoading ? " so far" : ""}`
			: counted(records.length, "message"),
		skipped > 0 && `${count(skipped)} arrived too fast to ${search ? "search" : "show"}`,
		`times in ${TIME_ZONE}`,
	];
	const following = isTrimmed ? { from: `@${records.at(-1)?.timestamp}` } : next ? { cursor: next } : undefined;
	return h(Pager, {
		summary: summary.filter(Boolean).join(" · "),
		name: "cursor",
		next: isLoading ? undefined : following,
		nextLabel: search ? "Search further" : order === "oldest" ? "Newer" : "Older",
	});
}
