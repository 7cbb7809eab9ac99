// The messages of MQTT filters, by name.

import { size } from "../../text/units.js";
import { badge, notice, plainName } from "../../ui/elements.js";
import { table } from "../../ui/table.js";
import { useState } from "../../vendor/hooks.js";
import { Fragment, h } from "../../vendor/preact.js";
import { ContentsDrawer } from "../messages/contents.js";
import { ROWS_MAX } from "../messages/feed.js";
import { abridged, preview, timeOf } from "../messages/table.js";
import { factsOf } from "../mqtt/message.js";
import { MQTT_BYTES_MAX, keyOf } from "./follow.js";

export const MQTT_STARTS = { retained: "With retained messages", latest: "From now" };

/** @typedef {import("./follow.js").Row} Row */

/** @param {{records: Row[], nothing: Child}} props */
export function NameRows({ records, nothing }) {
	const [record, open] = useState(/** @type {Row | null} */ (null));
	const isCut = (record?.message?.length ?? 0) >= MQTT_BYTES_MAX;
	const remark = isCut && notice("info", `This shows about the first ${size(MQTT_BYTES_MAX)}.`);
	return h(
		Fragment,
		null,
		table({
			label: "Messages",
			rows: records,
			empty: nothing,
			pageRows: ROWS_MAX,
			keyOf,
			columns: [
				["Time", (it) => h("button", { class: "link", onClick: () => open(it) }, timeOf(it.timestamp))],
				["Name", (it) => plainName(abridged(it).key ?? ""), "wide half name"],
				["Message", (it) => preview(abridged(it).message, it.message_encoding), "wide half"],
				["Retained", (it) => it.headers?.["mqtt-retain"] && badge("plain", "retained"), "minor"],
			],
		}),
		record &&
			h(ContentsDrawer, { title: "Message", facts: factsOf(record), record, remark, onClose: () => open(null) }),
	);
}
