// A compacted topic as a table of its keys, with their current values.

import { pollValues } from "../../api/calls/messages.js";
import { useStore } from "../../api/store.js";
import { denial } from "../../app/context.js";
import { hrefWith, replaceQuery, route } from "../../app/router.js";
import { count, counted } from "../../text/units.js";
import { age, box, empty, muted, notice } from "../../ui/elements.js";
import { Filter } from "../../ui/fields.js";
import { loaded } from "../../ui/page.js";
import { table } from "../../ui/table.js";
import { useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { notStored, warnings } from "../messages/browser.js";
import { MessageDrawer } from "../messages/drawer.js";
import { positionOf, preview } from "../messages/table.js";
import { KEYS_MAX, identityOf, useValues } from "./values.js";

/** @param {string} topic */
export const keysCall = (topic) => pollValues(topic, route.value.query.prefix);

/** @param {{topic: Api.Topic}} props */
export function KeyTable({ topic }) {
	const denied = denial(topic, "read", "this topic");
	return denied ? box("card", empty("key", "You may not read these messages", denied)) : h(Keys, { topic });
}

/** @param {{topic: Api.Topic}} props */
function Keys({ topic }) {
	const { prefix, record } = useStore(route).query;
	const [maySubscribe, setMaySubscribe] = useState(false);
	const { rows, isCut, isNotStored, unavailable, error } = useValues(topic, prefix, maySubscribe);

	const toolbar = box(
		"toolbar",
		h(Filter, { label: "Key prefix", value: prefix ?? "", onValue: (value) => replaceQuery({ prefix: value }) }),
		rows && !isCut && box("buttons end", muted(counted(rows.length, "key"))),
	);
	const advice = "These rows no longer change. Enter a prefix to follow fewer keys.";
	const contents = box(
		"stack tight",
		warnings({ unavailable }),
		isCut && notice("warn", `There are more than ${count(KEYS_MAX)} keys.`, advice),
		isNotStored ? notStored(() => setMaySubscribe(true)) : loaded({ data: rows, error }, keyTable),
	);
	return h(
		Fragment,
		null,
		box("card", toolbar, contents),
		record && h(MessageDrawer, { key: record, topic, position: record }),
	);
}

/** @param {Api.Record[]} rows */
const keyTable = (rows) =>
	table({
		label: "Keys",
		classes: "messages",
		rows,
		empty: empty("search", "No keys", "A key appears here while its newest message has a value."),
		keyOf: identityOf,
		columns: [
			["Key", (it) => h("a", { href: hrefWith({ record: positionOf(it) }) }, preview(it.key, it.key_encoding)), "key"],
			["Value", (it) => preview(it.message, it.message_encoding), "wide"],
			["Age", (it) => age(it.timestamp), "number minor"],
		],
	});
