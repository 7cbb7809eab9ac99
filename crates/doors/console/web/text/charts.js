// The arithmetic of charts: the steps of an axis, and the merging of histories.

export const HISTORY_MS = 15 * 60_000;

/**
 * Returns the distances between ticks that labels show exactly. An axis of at least 10 has only whole numbers.
 * @param {number} top @param {boolean} [isBinary]
 */
export function tickSteps(top, isBinary) {
	if (isBinary) return Array.from({ length: 50 }, (_, power) => 2 ** power);
	const steps = Array.from({ length: 17 }, (_, power) => [1, 2, 5].map((digit) => (digit * 10 ** power) / 10)).flat();
	return steps.filter((step) => step >= 1 || top < 10);
}

/**
 * Adds a response of the nodes to the samples that the page has. A node takes its share of the past with it when it
 * stops, so of two samples for one time, the one with more traffic stays.
 * @param {Api.History["samples"]} kept @param {Api.History["samples"]} fresh
 */
export function mergeHistory(kept, fresh) {
	/** @param {Api.History["samples"][number] | undefined} sample */
	const traffic = (sample) => (sample?.rates ? sample.rates.records_published + sample.rates.records_delivered : -1);
	const byTime = new Map(kept.map((sample) => [sample.time, sample]));
	for (const sample of fresh) {
		if (traffic(sample) >= traffic(byTime.get(sample.time))) byTime.set(sample.time, sample);
	}
	const all = [...byTime.values()].sort((a, b) => a.time - b.time);
	return all.filter(({ time }) => time > (all.at(-1)?.time ?? 0) - HISTORY_MS);
}
