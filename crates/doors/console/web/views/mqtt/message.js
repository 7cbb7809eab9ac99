// One retained message, and the deletion of one or of all that match a filter.

import { deleteRetained, readRetained } from "../../api/calls/mqtt.js";
import { useQuery } from "../../api/query.js";
import { TIME_ZONE, localTime } from "../../text/time.js";
import { listed } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { Dialog, openDialog } from "../../ui/dialog.js";
import { muted, notice, plain, plainName } from "../../ui/elements.js";
import { loaded } from "../../ui/page.js";
import { h } from "../../vendor/preact.js";
import { ContentsDrawer } from "../messages/contents.js";
import { BulkDeletion } from "./bulk.js";

const TITLE = "Retained message";

/** @param {{name: string, onClose: () => void}} props */
export function RetainedDrawer({ name, onClose }) {
	const query = useQuery(readRetained(name));
	const record = query.data;
	if (record) return h(ContentsDrawer, { title: TITLE, facts: factsOf(record), record, onClose });
	return (
		query.error &&
		h(
			Dialog,
			{ title: TITLE, isDrawer: true, onClose },
			loaded(query, () => null),
		)
	);
}

/** @param {Api.Record} record @returns {import("../messages/contents.js").Facts} */
export const factsOf = ({ timestamp, topic }) => [
	["Time", [localTime(timestamp), " ", muted(TIME_ZONE)]],
	topic ? ["Stored in", plain(topic)] : false,
];

/** @param {string} filter A name or a filter. @param {string} label */
export const deleteButton = (filter, label) =>
	h(Button, { kind: "quiet", label, onClick: () => askToDelete(filter) }, "Delete");

/** @param {string} filter */
export const askToDelete = (filter) =>
	openDialog(
		"Delete retained messages",
		h(
			BulkDeletion,
			{ noun: "retained message", call: deleteRetained(filter) },
			h(
				"p",
				null,
				/[+#]/.test(filter)
					? "This deletes all retained messages that match "
					: "This deletes the retained message of ",
				h("code", null, plainName(filter)),
				". Subscribers get an empty message for each name. This cannot be undone.",
			),
		),
	);

/** @param {string[]} topics */
export const unavailableNotice = (topics) =>
	topics.length > 0 &&
	notice("warn", "Some messages are missing from this list.", `The node could not read ${listed(topics)} in time.`);
