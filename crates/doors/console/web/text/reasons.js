// Summarises the reasons for which a queue's messages have failed.

const TRACEBACK = /Traceback \(most recent call last\)|^\s*File ".*", line \d+/m;
const STACK_FRAME = /^\s+at\s/;

/**
 * Returns the line that names the error. Python prints it last, Java and JavaScript before their frames.
 * @param {string} reason
 */
export function headline(reason) {
	const lines = reason.split(/\r?\n/).filter((line) => line.trim());
	if (lines.length < 2) return reason.trim();
	const last = TRACEBACK.test(reason) ? lines.findLast((line) => !/^\s|Traceback \(/.test(line)) : undefined;
	if (last && last !== lines[0]) return `… ${last}`;
	const frame = lines.findIndex((line) => STACK_FRAME.test(line));
	return `${lines[Math.max(0, frame - 1)]?.trim()} …`;
}

/** Counts equal headlines, the most frequent first. @param {string[]} reasons */
export function byHeadline(reasons) {
	/** @type {Map<string, number>} */
	const counts = new Map();
	for (const text of reasons.map(headline)) counts.set(text, (counts.get(text) ?? 0) + 1);
	return [...counts].sort((a, b) => b[1] - a[1]);
}
