// The messages of several topics and patterns, or of MQTT filters, as they arrive.

import { getTopic } from "../../api/calls/topics.js";
import { useQuery } from "../../api/query.js";
import { useStore } from "../../api/store.js";
import { hrefWith, replaceQuery, route } from "../../app/router.js";
import { TIME_ZONE } from "../../text/time.js";
import { counted, listed } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { box, empty, muted, notice, plain, sentence } from "../../ui/elements.js";
import { Input, Select, useFields } from "../../ui/fields.js";
import { required, useSubmit } from "../../ui/form.js";
import { Loading, Page, loaded } from "../../ui/page.js";
import { table } from "../../ui/table.js";
import { useEffect, useRef, useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { liveControls } from "../messages/browser.js";
import { MessageDrawer } from "../messages/drawer.js";
import { ROWS_MAX } from "../messages/feed.js";
import { contentColumns, positionOf, timeOf } from "../messages/table.js";
import { MQTT_STARTS, NameRows } from "./names.js";
import { isMqtt, keyOf, streamCall, useFollow } from "./follow.js";

const STARTS = { latest: "From now", "5m": "Last 5 minutes", "1h": "Last hour", earliest: "From the start" };

export function LivePage() {
	const { topics = "", from = "" } = useStore(route).query;
	const [values, bind] = useFields({ topics, from });
	const isNames = isMqtt(values.topics);
	const starts = isNames ? MQTT_STARTS : STARTS;
	const start = Object.hasOwn(starts, values.from) ? values.from : isNames ? "retained" : "latest";
	// An address only fills the form, because following makes this node copy gossip topics.
	const [followed, setFollowed] = useState(/** @type {typeof values & {key: number} | null} */ (null));
	const addressed = useRef(topics);
	useEffect(() => {
		if (addressed.current === topics) return;
		addressed.current = topics;
		if (followed?.topics === topics) return;
		bind("topics").onValue?.(topics);
		bind("from").onValue?.(from);
		setFollowed(null);
	}, [topics]);
	const { onSubmit, failure } = useSubmit(async () => {
		const chosen = {
			from: start,
			topics: required(
				values.topics
					.trim()
					.split(isNames ? /\s*,\s*/ : /[\s,]+/)
					.filter(Boolean)
					.join(),
				"a topic or a pattern",
			),
		};
		replaceQuery(chosen);
		setFollowed({ ...chosen, key: (followed?.key ?? 0) + 1 });
	});
	const intro =
		"Separate names with commas; * stands for any characters. With /, + or # they are MQTT filters. This node copies the gossip topics that it lacks.";
	return h(
		Page,
		{ title: "Live", calls: followed ? [streamCall(followed.topics, followed.from)] : undefined },
		box(
			"card",
			h(
				"form",
				{ class: "toolbar", onSubmit },
				h(Input, {
					label: "Topics and patterns",
					isBare: true,
					placeholder: "orders.*, audit or plant/#",
					...bind("topics"),
				}),
				h(Select, { label: "Start", isBare: true, options: starts, ...bind("from"), value: start }),
				h(Button, { kind: "primary", isSubmit: true }, "Follow"),
			),
			failure,
			followed ? h(Arrivals, followed) : empty("play", "Follow several topics at once", intro),
		),
	);
}

/** @param {{topics: string, from: string}} props */
function Arrivals({ topics, from }) {
	const { topic, record } = useStore(route).query;
	const [isPaused, setPaused] = useState(false);
	const feed = useFollow(topics, from, isPaused || Boolean(record));
	const opened = useQuery(topic && record ? getTopic(topic) : null);
	const nothing = feed.isConnected
		? empty("send", "No messages yet", "They appear as they arrive, also from matching topics that are created later.")
		: !feed.error && h(Loading, null);
	const newest = feed.received > ROWS_MAX ? `, of which these are the last ${ROWS_MAX}` : "";
	const onClose = () => replaceQuery({ topic: null, record: null });
	return h(
		Fragment,
		null,
		box(
			"toolbar",
			muted(`${counted(feed.received, "message")}${newest} · times in ${TIME_ZONE}`),
			box("buttons end", liveControls(isPaused, !feed.isConnected, setPaused)),
		),
		box(
			"stack tight",
			warnings(feed),
			loaded({ data: feed, error: feed.error }, () =>
				isMqtt(topics) ? h(NameRows, { records: feed.records, nothing }) : rows(feed.records, nothing),
			),
		),
		topic &&
			record &&
			!opened.isStale &&
			h(MessageDrawer, { key: `${topic} ${record}`, topic: opened.data ?? { name: topic }, position: record, onClose }),
	);
}

/** @param {import("./follow.js").Progress} progress */
function warnings({ hasSkipped, gap, unavailable = [] }) {
	/** @param {{topic?: string, partition: number}} it */
	const place = (it) => `partition ${it.partition}${it.topic ? ` of ${it.topic}` : ""}`;
	return [
		unavailable.length > 0 &&
			notice("warn", sentence(`${listed(unavailable.map(place))} cannot be read now`), "The other topics continue."),
		gap && notice("info", "Some messages no longer exist:", `offsets ${gap.from} to ${gap.to - 1} in ${place(gap)}.`),
		hasSkipped &&
			notice("info", "Some messages were skipped.", sentence("They arrived too fast; `hark sub` shows every one")),
	];
}

/** @param {import("./follow.js").Row[]} records @param {Child} nothing */
const rows = (records, nothing) =>
	table({
		label: "Messages",
		classes: "messages",
		rows: records,
		empty: nothing,
		pageRows: ROWS_MAX,
		keyOf,
		columns: [
			[
				"Time",
				(it) => h("a", { href: hrefWith({ topic: it.topic, record: positionOf(it) }) }, timeOf(it.timestamp)),
				"opener",
			],
			["Topic", (it) => plain(it.topic), "key"],
			["Partition", (it) => it.partition, "number minor"],
			["Offset", (it) => it.offset, "number minor"],
			...contentColumns((/** @type {Api.Content} */ it) => it),
		],
	});
