// Measures the console beside the plain HTTP API, on an empty cluster. bench/README.md has the command.

import { execSync } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "playwright-core";
import { NODES, api, publishMany, shell } from "./support/nodes.js";

const COUNT = 10_000;
const CLIENTS = 32;
const RUNS = 5;
const RATE = 50_000;
const FOLLOW_SECONDS = 60;

/** Each screen, what must be visible on it, and the request that returns its main data. */
const SCREENS = /** @type {const} */ ([
	["", "table[aria-label=Groups]", "/admin/groups?sort=lag&max=5"],
	["topics", "table", "/admin/topics?max=50"],
	["topics?q=.99", "table", "/admin/topics?max=50&contains=.99"],
	["topics/topic.7", "table", "/topics/topic.7/browse"],
	["topics/topic.7/replicas", "table", "/admin/topics/topic.7/progress"],
	["topics/topic.7/groups", "table", "/admin/groups?max=50&topic=topic.7"],
	["groups", "table", "/admin/groups?max=50"],
	["groups?sort=lag", "table", "/admin/groups?max=50&sort=lag"],
	["groups/group.7", "table", "/admin/groups/group.7"],
	["cluster", "table[aria-label=Nodes]", "/status"],
]);

/** Creates the topics, each with three messages and a group that has committed one. */
async function populate() {
	let next = 0;
	async function client() {
		for (let n = next++; n < COUNT; n = next++) {
			const [topic, group] = [`topic.${n}`, `group.${n}`];
			await api("POST /admin/topics", { name: topic, partitions: 1 });
			await publishMany(topic, 3, (message) => ({ message }));
			const { cursor } = await api("POST /poll", { topic, from: "earliest", max: 1 });
			await api("POST /commit", { group, cursor });
		}
	}
	await Promise.all(Array.from({ length: CLIENTS }, client));
}

/** Returns the median and the longest time in milliseconds. @param {() => Promise<unknown>} prepare @param {() => Promise<unknown>} run */
async function measure(prepare, run) {
	const times = [];
	for (let n = 0; n < RUNS; n++) {
		await prepare();
		const started = performance.now();
		await run();
		times.push(Math.round(performance.now() - started));
	}
	times.sort((a, b) => a - b);
	return `${times[RUNS >> 1]} (${times.at(-1)})`;
}

/** @param {import("playwright-core").Page} page */
async function openScreens(page) {
	const rows = [];
	for (const [screen, selector, request] of SCREENS) {
		async function open() {
			await page.goto(`${NODES[0]}/ui/#/${screen}`);
			await page.waitForFunction((it) => document.querySelector(it), selector);
		}
		const elsewhere = () => page.goto(`${NODES[0]}/ui/#/access`).then(() => sleep(500));
		rows.push({
			screen: `#/${screen}`,
			request: await measure(elsewhere, () => api(`GET ${request}`)),
			navigation: await measure(elsewhere, open),
			load: await measure(() => page.goto("about:blank"), open),
		});
	}
	console.table(rows);
}

/** @param {import("playwright-core").Page} page */
async function follow(page) {
	await api("PATCH /admin/topics/topic.0", { retention_bytes: 2 ** 26 });
	await page.goto(`${NODES[0]}/ui/#/topics/topic.0`);
	const devTools = await page.context().newCDPSession(page);
	const load = shell(
		`hark load topic.0 --server ${NODES[0]} --receivers 0 --rate ${RATE} --duration ${FOLLOW_SECONDS}s`,
		3 * FOLLOW_SECONDS * 1000,
	);
	const rows = [];
	for (let seconds = 10; seconds <= FOLLOW_SECONDS; seconds += 10) {
		const longestFrameMs = await page.evaluate(async () => {
			let longest = 0;
			for (let last = performance.now(), end = last + 9500; last < end; last = performance.now()) {
				await new Promise(requestAnimationFrame);
				longest = Math.max(longest, performance.now() - last);
			}
			return Math.round(longest);
		});
		await devTools.send("HeapProfiler.collectGarbage");
		const heapMB = ((await devTools.send("Runtime.getHeapUsage")).usedSize / 1e6).toFixed(1);
		const { nodes: domNodes } = await devTools.send("Memory.getDOMCounters");
		const offset = await page.locator("tbody td:nth-child(3)").first().textContent();
		rows.push({ seconds, offset, longestFrameMs, heapMB, domNodes });
	}
	console.table(rows);
	console.log(await load);
}

if ((await api("GET /status")).topics < COUNT) await populate();
const browser = await chromium.launch({ executablePath: execSync("command -v chromium").toString().trim() });
const tab = await browser.newPage();
await openScreens(tab);
await follow(tab);
await browser.close();
