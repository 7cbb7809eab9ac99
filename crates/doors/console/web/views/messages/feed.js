// Loads a page of messages, and keeps the newest page up to date.
//
// Following uses short polls that return only the newest messages. Its cost therefore does not depend on the topic's
// rate, and open tabs do not use up the browser's few connections to the node.

import { browse } from "../../api/calls/messages.js";
import { ApiError, send } from "../../api/http.js";
import { pause, useTask } from "../../api/query.js";
import { PAGE_ROWS } from "../../ui/table.js";
import { useRef, useState } from "../../vendor/hooks.js";

export const ROWS_MAX = 200;
export const PREVIEW_BYTES = 400;
/** The node ends each round of a search after about half a second. */
const SEARCH_ROUNDS_MAX = 20;
const POLL_MS = 1000;
const GAP_MS = 250;
const RETRY_MS = 2000;

/**
 * @typedef {Partial<Api.Page> & {records: Api.Message[], scanned: number, skipped: number, isLoading: boolean,
 *   isTrimmed?: boolean, error?: ApiError}} Feed After `isTrimmed`, `next` no longer continues the last row.
 */

/** @type {Feed} */
const LOADING = { records: [], scanned: 0, skipped: 0, isLoading: true };

/** Returns true if new messages belong at the top of this page. @param {Api.Browse} filter */
export const isNewest = ({ order, from, cursor }) => order !== "oldest" && !from && !cursor;

/** @param {string} topic @param {Api.Browse} filter @param {boolean} isPaused @param {string} [epoch] Reloads when it changes. */
export function useFeed(topic, filter, isPaused, epoch) {
	const [shown, show] = useState(LOADING);
	const paused = useRef(isPaused);
	paused.current = isPaused;
	useTask(
		async (signal) => {
			let feed = LOADING;
			/** @param {Feed} changed */
			const update = (changed) => show((feed = changed));
			/** Retries for as long as the error may pass. @param {Api.Browse} position */
			async function read(position) {
				for (await pause(0, signal); ; await pause(RETRY_MS, signal)) {
					try {
						return await send(browse(topic, { ...filter, truncate: PREVIEW_BYTES, ...position }), { signal });
					} catch (error) {
						if (!(error instanceof ApiError)) throw error;
						update({ ...feed, error, isLoading: feed.isLoading && error.isTransient });
						if (!error.isTransient) return null;
					}
				}
			}

			update(LOADING);
			for (let round = 1; feed.isLoading; round++) {
				const cursor = feed.next ?? filter.cursor;
				const page = await read({ max: PAGE_ROWS - feed.records.length, ...(cursor && { cursor, from: undefined }) });
				if (!page) return;
				update(extended(feed, page, round < SEARCH_ROUNDS_MAX));
			}
			for (let isStale = false; isNewest(filter) && feed.stored !== false;) {
				const rows = Math.max(PAGE_ROWS, feed.records.length);
				/** @type {Api.Page | null} */
				const page = await read(isStale ? { max: rows } : { since: feed.head, max: ROWS_MAX / 2, timeout_ms: POLL_MS });
				if (!page) return;
				while (paused.current) await pause(GAP_MS, signal);
				const isBack = (page.unavailable?.length ?? 0) < (feed.unavailable?.length ?? 0);
				update(
					isStale
						? { ...extended(LOADING, page, false), skipped: feed.skipped }
						: prepended(feed, page, Boolean(filter.search)),
				);
				// A partition that is back has older messages too, and trimmed rows need a new `next` once the topic is quiet.
				isStale = isBack || Boolean(feed.isTrimmed && !filter.search && page.scanned === 0);
				// Throttle the updates while each poll replaces all rows.
				await pause(page.skipped && !filter.search ? POLL_MS : GAP_MS, signal);
			}
		},
		[topic, JSON.stringify(filter), epoch],
	);
	return shown;
}

/** Adds a round of the first load. @param {Feed} feed @param {Api.Page} page @param {boolean} mayContinue @returns {Feed} */
function extended(feed, page, mayContinue) {
	const records = [...feed.records, ...page.records];
	return {
		...page,
		records,
		head: feed.head ?? page.head,
		gaps: [...(feed.gaps ?? []), ...(page.gaps ?? [])],
		scanned: feed.scanned + page.scanned,
		skipped: 0,
		isLoading: mayContinue && page.next !== null && page.scanned > 0 && records.length < PAGE_ROWS,
	};
}

/** Adds new messages. Without a search, the rows stay consecutive. @param {Feed} feed @param {Api.Page} page @param {boolean} isSearch @returns {Feed} */
function prepended(feed, { records, head, scanned, skipped = 0, stored, unavailable }, isSearch) {
	const isReplaced = skipped > 0 && !isSearch;
	const all = isReplaced ? records : [...records, ...feed.records];
	return {
		...feed,
		records: records.length ? all.slice(0, ROWS_MAX) : feed.records,
		head,
		stored,
		unavailable,
		error: undefined,
		scanned: feed.scanned + scanned,
		skipped: feed.skipped + skipped,
		isTrimmed: feed.isTrimmed || isReplaced || all.length > ROWS_MAX,
	};
}
