// The receipt of a publish, with the disks that hold the message lit up.

import { href } from "../../app/router.js";
import { Cube } from "../../cube/cube.js";
import { useLabels } from "../../cube/nodes.js";
import { counted } from "../../text/units.js";
import { box, card, commas, definitions, link, muted, notice, plain } from "../../ui/elements.js";
import { h } from "../../vendor/preact.js";
import { positionOf } from "./table.js";

/** @param {Api.Receipt} receipt */
export const receiptNotice = ({ copies, partition, offset }) =>
	notice("good", `On ${counted(copies, "disk")}.`, `Partition ${partition}, offset ${offset}.`);

/** @param {{topic: Api.Topic, receipt?: Api.Receipt}} props */
export function Receipt({ topic, receipt }) {
	const label = useLabels(topic.node_names);
	const nodes = receipt?.nodes ?? [];
	const marks = new Map(nodes.map((id) => [id, { tone: /** @type {Tone} */ ("good"), note: "on disk" }]));
	const position = receipt && positionOf(receipt);
	return card(
		{
			title: "Receipt",
			aside: position && link(href(["topics", topic.name], { record: position }), "Open the message"),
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
			// A new key replays the animation.
			h(Cube, { key: position, marks }),
			nodes.length > 0 && definitions("facts", [["Stored on", commas(nodes.map((id) => plain(label(id))))]]),
			receipt?.mode === "gossip" &&
				muted("The other nodes that store the topic receive the message in the background."),
		),
	);
}
