// What every view knows: the user, and the state of the cluster if the user may see it.

import { getStats, getStatus } from "../api/calls/cluster.js";
import { useQuery } from "../api/query.js";
import { useSamples } from "../ui/chart.js";
import { useContext, useMemo, useRef } from "../vendor/hooks.js";
import { createContext, h } from "../vendor/preact.js";

export const REFRESH_MS = 2000;

/**
 * @typedef {keyof Api.Status["counters"]} Counter
 * @typedef {{time: number, rates: Partial<Record<Counter, number>>, disks: Map<number, number>}} Sample
 * @typedef {{identity: Api.Whoami, status?: Api.Status, stats?: Api.Stats, samples: Sample[]}} Shared
 */

const Context = createContext(/** @type {Shared} */ ({}));

export const useShared = () => useContext(Context);

/** Returns why the user may not do something, or undefined. @param {{allowed?: string[] | null}} resource @param {string} operation @param {string} noun */
export const denial = ({ allowed }, operation, noun) =>
	allowed?.includes(operation) === false ? `You need the right "${operation}" on ${noun}.` : undefined;

/** @param {{identity: Api.Whoami, children?: Child}} props */
export function SharedProvider({ identity, children }) {
	const maySee = !denial(identity, "describe", "the cluster");
	const { data: status } = useQuery(maySee ? getStatus() : null, REFRESH_MS);
	const { data: stats } = useQuery(maySee ? getStats() : null, REFRESH_MS);
	const earlier = useRef(stats);
	const sample = useMemo(() => {
		const before = earlier.current;
		earlier.current = stats;
		return before && stats && { time: stats.time, rates: ratesOf(before, stats), disks: disksOf(status) };
	}, [stats]);
	return h(Context.Provider, { value: { identity, status, stats, samples: useSamples(sample) } }, children);
}

/** Sums the nodes' rates per second. A node that restarted or did not respond adds nothing. @param {Api.Stats} before @param {Api.Stats} after */
function ratesOf(before, after) {
	/** @type {Sample["rates"]} */
	const rates = {};
	const earlier = new Map(before.nodes.map((node) => [node.id, node]));
	for (const { id, uptime_ms, counters } of after.nodes) {
		const old = earlier.get(id);
		if (!old || uptime_ms <= old.uptime_ms) continue;
		for (const name of /** @type {Counter[]} */ (Object.keys(counters))) {
			const increase = Math.max(0, counters[name] - old.counters[name]);
			rates[name] = (rates[name] ?? 0) + (1000 * increase) / (uptime_ms - old.uptime_ms);
		}
	}
	return rates;
}

/** @param {Api.Status | undefined} status */
const disksOf = (status) => new Map(status?.nodes.flatMap(({ id, disk }) => (disk ? [[id, percentUsed(disk)]] : [])));

/** @param {NonNullable<Api.Node["disk"]>} disk */
export const percentUsed = (disk) => (100 * disk.used_bytes) / (disk.used_bytes + disk.free_bytes || 1);
