// The first steps on a cluster without topics: publish a message and see it arrive.

import { publish } from "../../api/calls/messages.js";
import { href } from "../../app/router.js";
import { box, card, empty, link, muted } from "../../ui/elements.js";
import { Input, useFields } from "../../ui/fields.js";
import { form, required } from "../../ui/form.js";
import { useState } from "../../vendor/hooks.js";
import { h } from "../../vendor/preact.js";
import { useFeed } from "../messages/feed.js";
import { receiptNotice } from "../messages/receipt.js";
import { messageTable } from "../messages/table.js";

export function FirstMessage() {
	const [{ topic, message }, bind] = useFields({ topic: "hello", message: "Hello, Hark!" });
	const [receipt, setReceipt] = useState(/** @type {Api.Receipt | undefined} */ (undefined));
	return box(
		"columns",
		card(
			{ title: "Publish your first message" },
			form(
				{ verb: "Publish", call: () => publish({ topic: required(topic, "a topic"), message }), onDone: setReceipt },
				h(Input, { label: "Topic", hint: "The first message creates it.", ...bind("topic") }),
				h(Input, { label: "Message", ...bind("message") }),
			),
		),
		card(
			{ title: "See it arrive", aside: receipt && link(href(["topics", receipt.topic]), "Open the topic") },
			receipt
				? h(Arrivals, { key: receipt.topic, receipt })
				: empty("send", "Nothing has arrived yet", "Your message appears here as soon as it is on disk."),
		),
	);
}

/** @param {{receipt: Api.Receipt}} props */
function Arrivals({ receipt }) {
	const { records } = useFeed(receipt.topic, { subscribe: true }, false);
	return box(
		"stack",
		receiptNotice(receipt),
		messageTable(records.slice(0, 5), {
			hrefOf: (record) => href(["topics", receipt.topic], { record }),
			isCompact: true,
		}),
		muted("This list is live. Run one of the commands in a terminal, and its message appears too."),
	);
}
