// The current view lives in the address after the #, so that it survives a reload and a proxy's path prefix.

import { Store } from "../api/store.js";

/** @typedef {{path: string[], query: Record<string, string | undefined>}} Route */

export const route = new Store(parse());
addEventListener("hashchange", () => route.set(parse()));

/** Empty values are left out. @param {string[]} path @param {Record<string, Scalar>} query */
export function href(path, query = {}) {
	const pairs = Object.entries(query).flatMap(([name, value]) => (value || value === 0 ? [[name, `${value}`]] : []));
	return `#/${path.map(encodeURIComponent).join("/")}${pairs.length ? `?${new URLSearchParams(pairs)}` : ""}`;
}

/** Returns the current address with other parameters. @param {Record<string, Scalar>} changes */
export const hrefWith = (changes) => href(route.value.path, { ...route.value.query, ...changes });

/** @param {string} address */
export function navigate(address) {
	history.pushState(null, "", address);
	route.set(parse());
}

/** Changes parameters without a history entry. @param {Record<string, Scalar>} changes */
export function replaceQuery(changes) {
	history.replaceState(null, "", hrefWith(changes));
	route.set(parse());
}

/** Returns the address of the current view on another node. @param {string} server `host:port` */
export const hrefOn = (server) => `${location.protocol}//${server}/ui/${location.hash}`;

/** @returns {Route} */
function parse() {
	const [, path = "", query] = /^#?\/?([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
	return { path: path.split("/").filter(Boolean).map(decode), query: Object.fromEntries(new URLSearchParams(query)) };
}

/** @param {string} segment */
function decode(segment) {
	try {
		return decodeURIComponent(segment);
	} catch {
		return segment;
	}
}
