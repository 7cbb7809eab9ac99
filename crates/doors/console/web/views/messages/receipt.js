// The receipt of a publish, with the disks that hold the message lit up.

import { href } from "../../app/router.js";
import { Cube } from "../../cube/cube.js";
import { useLabels } from "../../cube/nodes.js";
import { TIME_ZONE, localTime } from "../../text/time.js";
import { counted } from "../../text/units.js";
import { box, card, commas, definitions, link, muted, notice, plain } from "../../ui/elements.js";
import { h } from "../../vendor/preact.js";
import { positionOf } from "./table.js";

/** @param {Api.Receipt} receipt */
export function receiptNotice(receipt) {
	const disks = counted(receipt.copies, "disk");
	if ("deliver_at" in receipt) {
		const title = receipt.duplicate ? "A duplicate, already scheduled." : `Scheduled, on ${disks}.`;
		return notice(
			receipt.duplicate ? "info" : "good",
			title,
			`Due at ${localTime(receipt.deliver_at).slice(0, 19)} ${TIME_ZONE}.`,
		);
	}
	const position = `Partition ${receipt.partition}, offset ${receipt.offset}.`;
	return receipt.duplicate
		? notice("info", "A duplicate, not stored again.", position)
		: notice("good", `On ${disks}.`, position);
}

/** @param {{topic: Api.Topic, receipt?: Api.Receipt}} props */
export function Receipt({ topic, receipt }) {
	const label = useLabels(topic.node_names);
	const stored = receipt && "offset" in receipt ? receipt : undefined;
	const id = receipt && "deliver_at" in receipt && receipt.id;
	const nodes = stored?.nodes ?? [];
	const marks = new Map(nodes.map((node) => [node, { tone: /** @type {Tone} */ ("good"), note: "on disk" }]));
	const position = stored && positionOf(stored);
	return card(
		{
			title: "Receipt",
			aside: position
				? link(href(["topics", topic.name], { record: position }), "Open the message")
				: id && link(href(["topics", topic.name, "scheduled"]), "Scheduled messages"),
		},
		box(
			"stack",
			h(
				"div",
				{ role: "status" },
				receipt
					? receiptNotice(receipt)
					: muted("Hark acknowledges a message once it is on disk. Those disks light up here."),
			),
			id && definitions("facts", [["Id", h("code", null, plain(id))]]),
			// A new key replays the animation.
			!id && h(Cube, { key: position, marks }),
			nodes.length > 0 && definitions("facts", [["Stored on", commas(nodes.map((node) => plain(label(node))))]]),
			stored?.mode === "gossip" && muted("The other nodes that store the topic receive the message in the background."),
		),
	);
}
