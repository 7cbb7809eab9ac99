// One message in full.

import { getMessage } from "../../api/calls/messages.js";
import { send } from "../../api/http.js";
import { useQuery } from "../../api/query.js";
import { denial } from "../../app/context.js";
import { href, navigate, replaceQuery } from "../../app/router.js";
import { bytesOf } from "../../text/bytes.js";
import { TIME_ZONE, localTime } from "../../text/time.js";
import { size } from "../../text/units.js";
import { Button } from "../../ui/button.js";
import { Commands } from "../../ui/commands.js";
import { Dialog } from "../../ui/dialog.js";
import { box, empty, muted, notice } from "../../ui/elements.js";
import { useSubmit } from "../../ui/form.js";
import { loaded } from "../../ui/page.js";
import { h } from "../../vendor/preact.js";
import { SHOWN_BYTES_MAX, contents } from "./contents.js";
import { fileNameOf } from "./draft.js";
import { positionOf } from "./table.js";

const DOWNLOAD_TIMEOUT_MS = 600_000;

/** @param {Api.Page} page @param {string} position */
export const recordAt = (page, position) => page.records.find((record) => positionOf(record) === position);

export const missingMessage = () =>
	empty(
		"search",
		"The message is not here",
		"It was deleted or compacted, or this node cannot read its partition now.",
	);

/** @typedef {Pick<Api.Topic, "name" | "allowed">} Topic */

/** @param {{topic: Topic, position: string, onClose?: () => void}} props */
export function MessageDrawer({ topic, position, onClose = () => replaceQuery({ record: null }) }) {
	const query = useQuery(getMessage(topic.name, position, SHOWN_BYTES_MAX));
	return h(
		Dialog,
		{ title: "Message", isDrawer: true, onClose },
		loaded(query, (page) => {
			const record = recordAt(page, position);
			return record ? h(Details, { topic, record }) : missingMessage();
		}),
	);
}

/** @param {{topic: Topic, record: Api.Message}} props */
function Details({ topic, record }) {
	const position = positionOf(record);
	const download = useSubmit(async () => {
		const page = await send(getMessage(topic.name, position), { timeoutMs: DOWNLOAD_TIMEOUT_MS });
		const { message, message_encoding: encoding } = recordAt(page, position) ?? record;
		save(bytesOf(message ?? "", encoding), fileNameOf(record));
	});
	const edit = () => navigate(href(["topics", topic.name, "publish"], { copy: position }));
	/** @type {import("./contents.js").Facts} */
	const facts = [
		["Time", [localTime(record.timestamp), " ", muted(TIME_ZONE)]],
		["Position", `partition ${record.partition}, offset ${record.offset}`],
		["Size", size(record.size)],
	];
	const remark =
		record.truncated && notice("info", `This shows the first ${size(SHOWN_BYTES_MAX)}.`, "The download has all of it.");
	return box(
		"stack",
		contents(facts, record, remark),
		download.failure,
		box(
			"buttons",
			h(Button, { symbol: "edit", denied: denial(topic, "write", "this topic"), onClick: edit }, "Edit and republish"),
			h(Button, { symbol: "download", isBusy: download.isBusy, onClick: download.onSubmit }, "Download"),
		),
		h(Commands, { call: getMessage(topic.name, position) }),
	);
}

/** @param {Uint8Array<ArrayBuffer>} bytes @param {string} name */
function save(bytes, name) {
	const address = URL.createObjectURL(new Blob([bytes], { type: "application/octet-stream" }));
	Object.assign(document.createElement("a"), { href: address, download: name }).click();
	setTimeout(() => URL.revokeObjectURL(address), 60_000);
}
