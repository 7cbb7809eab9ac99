// Runs the commands of tests/clients/README.md, in Node or in a page.

import { Hark, HarkError, Reject } from "../../../../clients/js/src/index.js";

/** @import { Message } from "../../../../clients/js/src/index.js" */
/** @typedef {Record<string, any>} Fields */
/** @typedef {(event: string, fields?: object) => void} Emit */

/** @type {Map<number, AbortController>} */
const running = new Map();

/** @param {Fields} command @param {(event: object) => void} write */
export async function run(command, write) {
	if (command.op === "stop") return running.get(command.target)?.abort();
	/** @type {Emit} */
	const emit = (event, fields) => write({ ...fields, id: command.id, event });
	const stop = new AbortController();
	running.set(command.id, stop);
	try {
		const operation = OPERATIONS[command.op];
		if (!operation) throw new Error(`unknown operation ${command.op}`);
		await operation(connect(command.client, emit), command, emit, stop.signal);
		emit("done");
	} catch (error) {
		const { name, message } = /** @type {Error} */ (error);
		if (stop.signal.aborted && error === stop.signal.reason) emit("done");
		else emit("error", { code: error instanceof HarkError ? error.code : null, kind: name, message });
	} finally {
		running.delete(command.id);
	}
}

/** @param {Fields} client @param {Emit} emit */
function connect({ servers, token, tokens, user, password, timeout_ms, retry_for_ms }, emit) {
	const nextToken = async () => (tokens.length > 1 ? tokens.shift() : tokens[0]);
	const login = { token: tokens ? nextToken : token, user, password };
	const events = {
		onError: () => {},
		onDisconnect: () => emit("disconnected"),
		onReconnect: () => emit("reconnected"),
	};
	return new Hark(servers, { ...login, ...events, timeoutMs: timeout_ms, retryForMs: retry_for_ms });
}

/** @type {Record<string, (hark: Hark, command: Fields, emit: Emit, signal: AbortSignal) => Promise<void>>} */
const OPERATIONS = {
	async publish(hark, { topic, messages, pause_ms }, emit) {
		for (const it of messages) {
			const { partition, offset, version, duplicate = false } = await hark.publish(topic, valueOf(it), optionsOf(it));
			emit("receipt", { partition: partition ?? null, offset: offset ?? null, version, duplicate });
			if (pause_ms) await sleep(pause_ms);
		}
	},

	async publish_if(hark, { topic, messages, key, version }, emit) {
		emit("receipt", await hark.publishIf(topic, messages.map(valueOf), { key, version }));
	},

	async produce(hark, { topic, messages, pause_ms }) {
		const producer = hark.producer(topic);
		for (const it of messages) {
			await producer.send(valueOf(it), optionsOf(it));
			if (pause_ms) await sleep(pause_ms);
		}
		await producer.flush();
	},

	async create_topic(hark, { topic, config }, emit) {
		emit("created", { is_new: await hark.createTopic(topic, { config }) });
	},

	async subscribe(hark, { topic, start, until, key, key_prefix, cursor, timeout_ms, snapshot }, emit, signal) {
		const options = { start, until, key, keyPrefix: key_prefix, cursor, timeoutMs: timeout_ms, signal };
		const subscription = await hark.subscribe(topic, { ...options, onGap: (gap) => emit("gap", gap) });
		if (snapshot) for (const message of await subscription.snapshot()) emit("message", fieldsOf(message));
		emit("ready");
		for await (const message of subscription) emit("message", fieldsOf(message));
	},

	async consume(hark, { topic, group, session_timeout_ms, until, batch_size, output }, emit, signal) {
		const options = { sessionTimeoutMs: session_timeout_ms, until, signal };
		const handleBatch = (/** @type {Message[]} */ messages) => {
			emit("batch", { size: messages.length });
			messages.forEach(failIfPlanned);
		};
		if (batch_size) return hark.consumeBatches(topic, group, handleBatch, { ...options, maxSize: batch_size });
		await hark.consume(topic, group, handler(hark, "commit", output, emit), options);
	},

	async work(hark, { topic, queue, concurrency, lease_ms, until, output }, emit, signal) {
		await hark.work(topic, queue, handler(hark, "ack", output, emit), {
			concurrency,
			leaseMs: lease_ms,
			until,
			signal,
		});
	},

	async request(hark, { topic, value, timeout_ms }, emit) {
		emit("message", fieldsOf(await hark.request(topic, value, { timeoutMs: timeout_ms })));
	},

	async respond(hark, { topic }, emit, signal) {
		const increment = (/** @type {Message} */ request) => {
			emit("message", fieldsOf(request));
			failIfPlanned(request);
			if (request.json().size) return "x".repeat(request.json().size);
			if (request.json().unserializable) return Symbol();
			if (request.json().n === undefined) throw new Reject("no number");
			return request.json().n + 1;
		};
		await hark.respond(topic, increment, { signal });
	},

	async last(hark, { topic, key, require_current }, emit) {
		const message = await hark.last(topic, { key, requireCurrent: require_current });
		if (message) emit("message", fieldsOf(message));
	},

	async transaction(hark, { messages, abort }) {
		await hark.transaction((transaction) => {
			for (const it of messages) transaction.publish(it.topic, valueOf(it), optionsOf(it));
			if (abort) throw new Error("planned failure");
		});
	},
};

/** @param {Hark} hark @param {"ack" | "commit"} finish @param {string | undefined} output @param {Emit} emit */
const handler = (hark, finish, output, emit) => async (/** @type {Message & {attempt?: number}} */ message) => {
	emit("message", fieldsOf(message));
	const { sleep_ms } = message.json();
	if (sleep_ms) await sleep(sleep_ms);
	failIfPlanned(message);
	if (output) {
		await hark.transaction((transaction) => {
			transaction.publish(output, message.text);
			transaction[finish](message);
		});
	}
	emit("handled", { partition: message.partition, offset: message.offset });
};

/** @param {Message & {attempt?: number}} message */
function failIfPlanned(message) {
	if (message.json().fail >= (message.attempt ?? 1)) throw new Error(`${"x".repeat(600)} planned failure`);
}

/** @param {Message & {cursor?: string, attempt?: number}} message */
function fieldsOf(message) {
	const { topic, partition, offset, key, headers, cursor, attempt, version } = message;
	const hex = Array.from(message.data, (byte) => byte.toString(16).padStart(2, "0")).join("");
	const text = message.record.message_encoding === "base64" ? null : message.text;
	return { topic, partition, offset, key, hex, text, headers, cursor, attempt, version };
}

/** @param {Fields} message */
function valueOf({ text, json, hex }) {
	if (hex === undefined) return text ?? json;
	return Uint8Array.from(hex.match(/../g) ?? [], (/** @type {string} */ it) => parseInt(it, 16));
}

/** @param {Fields} message */
const optionsOf = ({ key, headers, id, delay_ms }) => ({ key, headers, id, delayMs: delay_ms });

/** @param {number} ms */
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
