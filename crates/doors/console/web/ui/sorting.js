// Sorts a list of the node by a column. The node pages by name, so a sort loads the whole list, if one response holds it.

import { useQuery } from "../api/query.js";
import { useStore } from "../api/store.js";
import { REFRESH_MS } from "../app/context.js";
import { replaceQuery, route } from "../app/router.js";
import { useEffect, useState } from "../vendor/hooks.js";
import { PAGE_ROWS } from "./table.js";

/**
 * @template T
 * @typedef {Record<string, (row: T) => string | number | null | undefined>} Keys
 *   The sort key of each column. Texts start ascending, numbers descending, and unknown values come last.
 */

/**
 * Keeps a list up to date, in the order that the address gives with `by` and `reverse`.
 * @template {{name: string}} T @template {{total?: number}} R
 * @param {{callOf: (page: {max: number, after?: string}) => Call<R>, rowsOf: (response: R) => T[], keys: Keys<T>,
 *   rowsMax: number, order?: string}} list `order` is the column by which the node sorts, if not the name.
 */
export function useSortedList({ callOf, rowsOf, keys, rowsMax, order = "name" }) {
	const { by = "", reverse, after } = useStore(route).query;
	const [isLong, setLong] = useState(false);
	const keyOf = Object.hasOwn(keys, by) ? keys[by] : undefined;
	const query = useQuery(callOf(keyOf && !isLong ? { max: rowsMax } : { max: PAGE_ROWS, after }), REFRESH_MS);
	const total = query.data?.total ?? 0;
	useEffect(() => setLong(total > rowsMax), [total]);

	const received = query.data ? rowsOf(query.data) : [];
	const isSorted = keyOf !== undefined && received.length >= total;
	const isNumeric = isSorted && !received.some((row) => typeof keyOf(row) === "string");
	const isDescending = isSorted ? isNumeric !== Boolean(reverse) : order !== "name";
	/** @type {import("./table.js").Sorting} */
	const sorting = {
		by: isSorted ? by : order,
		isDescending,
		onSort(column) {
			const isReversed = column === (by || order) && !reverse;
			replaceQuery({ by: column === order && !isReversed ? null : column, reverse: isReversed && 1, after: null });
		},
	};
	const rows = isSorted ? sorted(received, keyOf, isDescending) : received;
	return { query, rows, sorting, isTooLong: keyOf !== undefined && total > rowsMax };
}

/**
 * Sorts a list that the page has in full. It keeps its order until a column is chosen.
 * @template T @param {T[]} rows @param {Keys<T>} keys
 */
export function useSortedRows(rows, keys) {
	const [{ by, isReversed }, setOrder] = useState({ by: "", isReversed: false });
	const keyOf = keys[by];
	const isDescending = rows.some((row) => typeof keyOf?.(row) === "string") === isReversed;
	/** @param {string} column */
	const onSort = (column) => setOrder({ by: column, isReversed: column === by && !isReversed });
	return { rows: keyOf ? sorted(rows, keyOf, isDescending) : rows, sorting: { by, isDescending, onSort } };
}

/** @template T @param {T[]} rows @param {Keys<T>[string]} keyOf @param {boolean} isDescending */
const sorted = (rows, keyOf, isDescending) =>
	[...rows].sort((first, second) => {
		const [a, b] = [keyOf(first), keyOf(second)];
		if (a == null || b == null) return Number(a == null) - Number(b == null);
		return a === b ? 0 : a < b === isDescending ? 1 : -1;
	});
