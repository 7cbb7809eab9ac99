// Parses the node's server-sent events, which have one line for each field.

/** @typedef {{id?: string, event?: string, data?: string}} ServerEvent */

export class EventParser {
	#line = "";
	/** @type {ServerEvent} */
	#fields = {};

	/** Returns the events that `chunk` completes. @param {string} chunk */
	push(chunk) {
		/** @type {ServerEvent[]} */
		const events = [];
		const lines = chunk.split("\n");
		lines[0] = this.#line + lines[0];
		this.#line = lines.pop() ?? "";
		for (const line of lines) {
			const name = /** @type {const} */ (["id", "event", "data"]).find((it) => line.startsWith(`${it}: `));
			if (name) this.#fields[name] = line.slice(name.length + 2);
			if (line) continue;
			events.push(this.#fields);
			this.#fields = {};
		}
		return events;
	}
}
