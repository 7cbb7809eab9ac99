// Runs a test in a fresh Chromium profile. Any console error, script dialog or request to another origin fails it.

import assert from "node:assert/strict";
import { execSync } from "node:child_process";
import { after, test } from "node:test";
import axe from "axe-core";
import { chromium } from "playwright-core";
import { DEADLINE_MS, NODES, eventually } from "./nodes.js";

const WCAG = ["wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa"];
const DESKTOP = { width: 1280, height: 900 };

/** @typedef {import("playwright-core").Page} Page @typedef {import("playwright-core").Locator} Locator */

// The headless shell needs less processor time than the whole browser.
const executablePath = execSync("command -v chromium-headless-shell || command -v chromium").toString().trim();
const browser = await chromium.launch({ executablePath });
after(() => browser.close());

/** On a busy machine, a node of a cluster may ask for a retry at any time. @param {string} error */
const isBusy = (error) => NODES.length > 1 && error.includes("status of 503");

/**
 * Chromium logs every failed request as an error. `provoked` matches those that the test causes on purpose.
 * @param {string} name @param {(page: Page) => Promise<void>} body @param {{provoked?: RegExp, baseURL?: string}} options
 */
export const scenario = (name, body, { provoked, baseURL = NODES[0] ?? "" } = {}) =>
	test(name, async () => {
		const options = { baseURL, viewport: DESKTOP, timezoneId: "Asia/Kolkata" };
		const context = await browser.newContext({ ...options, reducedMotion: "reduce" });
		context.setDefaultTimeout(DEADLINE_MS);
		/** @type {string[]} */
		const faults = [];
		context.on("weberror", (error) => faults.push(`${error.error().stack}`));
		context.on("dialog", (dialog) => faults.push(`a script opened a dialog: ${dialog.message()}`) && dialog.dismiss());
		context.on("console", (message) => {
			const text = `${message.text()} ${message.location().url}`;
			const isProvoked = text.startsWith("Failed to load resource") && (provoked?.test(text) || isBusy(text));
			if (message.type() === "error" && !isProvoked) faults.push(text);
		});
		context.on("request", (request) => {
			if (new URL(request.url()).origin !== new URL(baseURL).origin) faults.push(`a request to ${request.url()}`);
			if (/token=|password/i.test(request.url())) faults.push(`a secret in ${request.url()}`);
		});
		const page = await context.newPage();
		try {
			await body(page);
		} catch (error) {
			console.log(faults, page.url(), await page.locator("body").innerText());
			throw error;
		} finally {
			await context.close();
		}
		assert.deepEqual(faults, []);
	});

/** @param {Page | Locator} scope @param {string} name */
export const press = (scope, name) => scope.getByRole("button", { name, exact: true }).click();

/** @param {Page | Locator} scope @param {string} name */
export const follow = (scope, name) => scope.getByRole("link", { name, exact: true }).click();

/** @param {Page | Locator} scope @param {string} label */
export const field = (scope, label) => scope.getByLabel(label, { exact: true });

/** Fills text fields and chooses options, by label. @param {Page | Locator} scope @param {Record<string, string>} values */
export async function fill(scope, values) {
	for (const [label, value] of Object.entries(values)) {
		const control = field(scope, label).and(scope.locator(".field > *"));
		if (await control.evaluate((element) => element.tagName === "SELECT")) await control.selectOption({ label: value });
		else await control.fill(value);
	}
}

/** Waits until `text` is visible. @param {Page | Locator} scope @param {string | RegExp} text */
export const sees = (scope, text) => scope.getByText(text).filter({ visible: true }).first().waitFor();

/** Returns the texts of one column of a table. @param {Page} page @param {string} table @param {string} title */
export const column = (page, table, title) =>
	page.locator(`table[aria-label="${table}"]`).evaluateAll(([element], wanted) => {
		const [head, ...rows] = Array.from(/** @type {HTMLTableElement | undefined} */ (element)?.rows ?? []);
		const at = Array.from(head?.cells ?? []).findIndex((cell) => cell.textContent?.startsWith(wanted));
		return rows.map((row) => row.cells[at]?.textContent ?? "");
	}, title);

/** Waits until a column has exactly these texts. @param {Page} page @param {string} table @param {string} title @param {string[]} texts */
export const seesColumn = (page, table, title, texts) =>
	eventually(async () => assert.deepEqual(await column(page, table, title), texts));

/** Returns a command that the open dialog or the page shows. @param {Page} page @param {"hark" | "curl"} program */
export const command = (page, program) =>
	page
		.getByRole("group", { name: `${program} command` })
		.last()
		.innerText();

/** Checks the screen for WCAG A and AA findings in both themes, and that it fits 360 pixels. @param {Page} page */
export async function audit(page) {
	// Whether a confirmation still covers a button depends on timing.
	await page
		.locator(".toast button")
		.evaluateAll((buttons) => buttons.forEach((it) => it.dispatchEvent(new Event("click"))));
	// `evaluate` leaves the content security policy in force for the page's own scripts.
	if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
	/** @param {import("axe-core").RunOnly} runOnly */
	const findings = (runOnly) =>
		page.evaluate(async (only) => {
			const { violations } = await /** @type {typeof axe} */ (Reflect.get(window, "axe")).run({
				runOnly: only,
				preload: false,
			});
			return violations.flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html} ${node.failureSummary}`));
		}, runOnly);
	assert.deepEqual(await findings({ type: "tag", values: WCAG }), []);

	await page.emulateMedia({ colorScheme: "dark" });
	await page.setViewportSize({ width: 360, height: 740 });
	assert.deepEqual(
		await findings({ type: "rule", values: ["color-contrast", "target-size", "scrollable-region-focusable"] }),
		[],
	);
	const overflow = () =>
		Array.from(document.querySelectorAll("html, dialog[open]"), (element) => element.scrollWidth - element.clientWidth);
	await eventually(async () => assert.equal(Math.max(...(await page.evaluate(overflow))), 0, "too wide for a phone"));
	await page.emulateMedia({ colorScheme: "light" });
	await page.setViewportSize(DESKTOP);
}
