// The messages of a topic that wait for their time.

import { cancelScheduled, listScheduled } from "../../api/calls/messages.js";
import { useQuery } from "../../api/query.js";
import { now } from "../../api/session.js";
import { useStore } from "../../api/store.js";
import { REFRESH_MS, denial } from "../../app/context.js";
import { href, route } from "../../app/router.js";
import { TIME_ZONE, localTime } from "../../text/time.js";
import { counted, duration } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { openDialog } from "../../ui/dialog.js";
import { box, empty, link, muted, notice, plain, span } from "../../ui/elements.js";
import { form } from "../../ui/form.js";
import { loaded } from "../../ui/page.js";
import { PAGE_ROWS, Pager, table } from "../../ui/table.js";
import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { ContentsDrawer } from "./contents.js";
import { contentColumns } from "./table.js";

/** @param {string} topic */
export const scheduledCall = (topic) => listScheduled(topic, { max: PAGE_ROWS, after: route.value.query.after });

/** @param {{topic: Api.Topic}} props */
export function Scheduled({ topic }) {
	const { after } = useStore(route).query;
	const denied = denial(topic, "read", "this topic");
	const query = useQuery(denied ? null : scheduledCall(topic.name), REFRESH_MS);
	const [opened, open] = useState(/** @type {Api.Scheduled | null} */ (null));
	if (denied) return box("card", empty("key", "You may not read these messages", denied));
	return box(
		"card",
		loaded(query, ({ messages, total, next, incomplete }) => [
			incomplete && notice("warn", "Some nodes did not respond.", "The messages that they hold are missing."),
			rows(topic, messages, open),
			(total > 0 || after) &&
				h(Pager, {
					summary: `${counted(total, "scheduled message")} · times in ${TIME_ZONE}`,
					name: "after",
					next: next && !query.isStale ? { after: next } : undefined,
				}),
		]),
		opened &&
			h(ContentsDrawer, {
				title: "Scheduled message",
				facts: factsOf(opened),
				record: opened,
				onClose: () => open(null),
			}),
	);
}

/** @param {Api.Topic} topic @param {Api.Scheduled[]} messages @param {(message: Api.Scheduled) => void} open */
function rows(topic, messages, open) {
	const denied = denial(topic, "write", "this topic");
	/** @param {Api.Scheduled} it */
	function cancel({ id }) {
		const onClick = () => openDialog("Cancel a scheduled message", cancellation(topic.name, id));
		return h(Button, { kind: "quiet", label: `Cancel: ${id}`, denied, onClick }, "Cancel");
	}
	const publish = link(href(["topics", topic.name, "publish"]), "Publish a message");
	return table({
		label: "Scheduled messages",
		classes: "messages",
		rows: messages,
		empty: empty("clock", "No scheduled messages", "A message with a delay waits here until it is due.", publish),
		keyOf: (it) => `${it.deliver_at} ${it.id}`,
		columns: [
			["Due", (it) => h("button", { class: "link", onClick: () => open(it) }, dueTime(it.deliver_at)), "opener"],
			["In", (it) => (it.deliver_at > now() ? duration(it.deliver_at - now()) : "due"), "number minor"],
			["Id", (it) => plain(it.id), "key minor"],
			...contentColumns((/** @type {Api.Content} */ it) => it),
			["Actions", cancel, "actions"],
		],
	});
}

/** Phones leave out the seconds. @param {number} ms */
const dueTime = (ms) => [localTime(ms).slice(0, 16), span("minor", localTime(ms).slice(16, 19))];

/** @param {Api.Scheduled} message @returns {import("./contents.js").Facts} */
const factsOf = ({ id, deliver_at: due, partition }) => [
	["Due", [localTime(due), " ", muted(TIME_ZONE)]],
	["Id", h("code", null, plain(id))],
	partition !== undefined && ["Partition", partition],
];

/** @param {string} topic @param {string} id */
const cancellation = (topic, id) =>
	form(
		{
			verb: "Cancel message",
			call: () => cancelScheduled(topic, id),
			done: "Cancelled the message",
			isDangerous: true,
		},
		h("p", null, "The message ", h("code", null, plain(id)), " will not be delivered. This cannot be undone."),
	);
