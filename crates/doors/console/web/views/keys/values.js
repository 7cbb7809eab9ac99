// Keeps the newest value of each key of a topic, starting with a snapshot.

import { browse, pollValues } from "../../api/calls/messages.js";
import { ApiError, send } from "../../api/http.js";
import { pause, useTask } from "../../api/query.js";
import { useState } from "../../vendor/hooks.js";
import { abridged } from "../messages/table.js";

export const KEYS_MAX = 10_000;

const GAP_MS = 250;
const RETRY_MS = 2000;

/**
 * @typedef {object} Values
 * @property {Api.Record[]} [rows] Sorted by key. Absent until the snapshot is complete, or too large.
 * @property {boolean} [isCut] True if there are more than `KEYS_MAX` keys. The rows then stop changing.
 * @property {boolean} [isNotStored] True if reading the topic would make this node copy it.
 * @property {Api.Unavailable[]} [unavailable]
 * @property {ApiError} [error]
 */

/** Distinguishes a binary key from the text of its base64 form. @param {Api.Record} record */
export const identityOf = ({ key, key_encoding: encoding = "utf8" }) => `${encoding} ${key}`;

/** @param {Api.Topic} topic @param {string | undefined} prefix @param {boolean} maySubscribe */
export function useValues(topic, prefix, maySubscribe) {
	const [values, setValues] = useState(/** @type {Values} */ ({}));
	const mustAsk = topic.mode === "gossip" && !maySubscribe;

	useTask(
		async (signal) => {
			for (;;) {
				try {
					setValues({});
					const probe = browse(topic.name, { max: 1, truncate: 4, subscribe: false });
					if (mustAsk && (await send(probe, { signal })).stored === false) return setValues({ isNotStored: true });
					return await follow(topic.name, prefix, setValues, signal);
				} catch (error) {
					if (!(error instanceof ApiError)) throw error;
					setValues({ error });
					if (!error.isTransient) return;
					await pause(RETRY_MS, signal);
				}
			}
		},
		[topic.id, prefix, mustAsk],
	);
	return values;
}

/** @param {string} topic @param {string | undefined} prefix @param {(values: Values) => void} show @param {AbortSignal} signal */
async function follow(topic, prefix, show, signal) {
	/** @type {Map<string, Api.Record>} */
	const newest = new Map();
	/** @type {string | undefined} */
	let cursor;

	while (newest.size <= KEYS_MAX) {
		/** @type {Api.Polled} */
		const polled = await send(pollValues(topic, prefix, cursor), { signal });
		cursor = polled.cursor;

		for (const record of polled.records.filter((it) => it.key !== null)) {
			if (record.message === null) newest.delete(identityOf(record));
			else newest.set(identityOf(record), { ...abridged(record), key: record.key, headers: {} });
		}

		if (polled.snapshot && !polled.unavailable) continue;
		show({ rows: sorted(newest), unavailable: polled.unavailable });
		await pause(GAP_MS, signal);
	}
	show({ rows: sorted(newest).slice(0, KEYS_MAX), isCut: true });
}

/** @param {Map<string, Api.Record>} newest */
const sorted = (newest) => [...newest].sort(([one], [other]) => (one < other ? -1 : 1)).map(([, record]) => record);
