// Projects the hypercube of node ids onto the page.

/** The direction of each dimension. Four dimensions are drawn as two cubes side by side. @type {Record<number, [number, number][]>} */
const AXES = {
	1: [[50, 0]],
	2: [
		[50, 0],
		[0, 58],
	],
	3: [
		[54, 0],
		[0, 50],
		[25, -25],
	],
	4: [
		[27, 0],
		[0, 44],
		[12, -21],
		[48, 11],
	],
};
/** The position of the first corner. @type {Record<number, [number, number]>} */
const ORIGINS = { 1: [25, 36], 2: [25, 14], 3: [10.5, 33], 4: [6.5, 28] };

/** @typedef {{id: number, x: number, y: number}} Corner The coordinates are percentages. */

/**
 * Returns the smallest cube of one to four dimensions that holds all ids, or null if there is none. Bits that are the
 * same in all ids need no dimension.
 * @param {number[]} ids
 */
export function layOut(ids) {
	const first = ids[0] ?? 0;
	const varying = ids.reduce((mask, id) => mask | (id ^ first), 0);
	const all = Array.from({ length: 16 }, (_, at) => 1 << at);
	const needed = all.filter((bit) => varying & bit);
	const padding = all.filter((bit) => !(varying & bit)).slice(0, Math.max(0, 1 - needed.length));
	const bits = [...needed, ...padding].sort((a, b) => a - b);
	const [axes, origin] = [AXES[bits.length], ORIGINS[bits.length]];
	if (!axes || !origin) return null;

	/** @type {Corner[]} */
	let corners = [{ id: bits.reduce((id, bit) => id & ~bit, first), x: origin[0], y: origin[1] }];
	/** @type {[Corner, Corner][]} */
	let edges = [];
	// Each dimension doubles the figure, and joins every corner to its copy.
	for (const [at, [right, down]] of axes.entries()) {
		/** @param {Corner} corner */
		const moved = ({ id, x, y }) => ({ id: id | (bits[at] ?? 0), x: x + right, y: y + down });
		/** @type {[Corner, Corner][]} */
		const copies = edges.map(([from, to]) => [moved(from), moved(to)]);
		/** @type {[Corner, Corner][]} */
		const joins = corners.map((corner) => [corner, moved(corner)]);
		edges = [...edges, ...copies, ...joins];
		corners = [...corners, ...corners.map(moved)];
	}
	return { corners, edges };
}
