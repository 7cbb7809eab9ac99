// Tables, and the buttons that page through them.

import { hrefWith, navigate, route } from "../app/router.js";
import { count } from "../text/units.js";
import { useState } from "../vendor/hooks.js";
import { Fragment, h } from "../vendor/preact.js";
import { Button } from "./button.js";
import { box, muted, span } from "./elements.js";

export const PAGE_ROWS = 50;

/**
 * @template T
 * @typedef {[title: Child, cell: (row: T) => Child, classes?: string, sortKey?: string]} Column
 *   The class `number` aligns right, `wide` takes the spare width, `minor` is left out on phones, and `actions` hides
 *   the title.
 */
/**
 * @template T
 * @typedef {{label: string, rows: T[], keyOf: (row: T) => string | number, columns: Column<T>[], empty?: Child,
 *   classes?: string, pageRows?: number, sorting?: Sorting}} Props
 */
/** @typedef {{by?: string, isDescending: boolean, onSort: (sortKey: string) => void}} Sorting */

/** @template T @param {Props<T>} props */
export const table = (props) => h(Table, /** @type {Props<unknown>} */ (props));

/** @param {Props<unknown>} props */
function Table({ label, rows, keyOf, columns, empty, classes, sorting, pageRows = PAGE_ROWS }) {
	const [wanted, setPage] = useState(0);
	if (rows.length === 0) return h(Fragment, null, empty);
	const pages = Math.ceil(rows.length / pageRows);
	const page = Math.min(wanted, pages - 1);
	const shown = rows.slice(page * pageRows, (page + 1) * pageRows);
	const titles = columns.map(([title, , kind, sortKey]) => {
		const attributes = { scope: "col", class: kind };
		if (!sorting || !sortKey) return h("th", attributes, kind === "actions" ? span("unseen", title) : title);
		const onClick = () => {
			setPage(0);
			sorting.onSort(sortKey);
		};
		const order = sortKey !== sorting.by ? undefined : sorting.isDescending ? "descending" : "ascending";
		return h("th", { ...attributes, "aria-sort": order }, h("button", { class: "sort", onClick }, title));
	});
	/** @param {unknown} row */
	const cells = (row) => columns.map(([, cell, kind]) => h("td", { class: kind }, cell(row)));
	const body = shown.map((row) => h("tr", { key: keyOf(row) }, cells(row)));
	return h(
		Fragment,
		null,
		h(
			"div",
			{ class: "scroller", tabIndex: 0, role: "group", "aria-label": label },
			h(
				"table",
				{ class: classes, "aria-label": label, onMouseOver: titleClippedCell },
				h("thead", null, h("tr", null, titles)),
				h("tbody", null, body),
			),
		),
		pages > 1 &&
			box(
				"pager",
				muted(`${count(page * pageRows + 1)}–${count(page * pageRows + shown.length)} of ${count(rows.length)}`),
				page > 0 && h(Button, { onClick: () => setPage(page - 1) }, "Previous"),
				page < pages - 1 && h(Button, { onClick: () => setPage(page + 1) }, "Next"),
			),
	);
}

/** Gives the cell under the pointer its text as a tooltip, if the text does not fit. @param {MouseEvent} event */
function titleClippedCell({ target }) {
	const cell = /** @type {Element} */ (target).closest("td");
	if (cell) cell.title = cell.scrollWidth > cell.clientWidth ? cell.innerText : "";
}

/** The address from which each page was reached. Cursors only lead forward. @type {Map<string, string>} */
const previousPages = new Map();

/**
 * Pages through a list of the node by changing the parameter `name` of the address.
 * @param {{summary: Child, name: string, next?: Record<string, Scalar>, nextLabel?: string}} props
 */
export function Pager({ summary, name, next, nextLabel = "Next" }) {
	const previous = previousPages.get(hrefWith({}));
	/** @param {string} address */
	function go(address) {
		navigate(address);
		scrollTo(0, 0);
	}
	function forward() {
		previousPages.set(hrefWith(next ?? {}), hrefWith({}));
		go(hrefWith(next ?? {}));
	}
	return box(
		"pager",
		muted(summary),
		route.value.query[name] && h(Button, { onClick: () => go(hrefWith({ [name]: null })) }, "First page"),
		previous && h(Button, { onClick: () => go(previous) }, "Previous"),
		next && h(Button, { onClick: forward }, nextLabel),
	);
}
