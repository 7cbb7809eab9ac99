// Carries W3C Trace Context in headers, if the application has registered OpenTelemetry.
// Its API keeps what is registered in a global, so this package needs no import of it.

/** @import { Message } from "./message.js" */

const API = Symbol.for("opentelemetry.js.api.1");
/** Other headers, such as `baggage`, would make a node take a repeated message id for a reused one. */
const HEADERS = ["traceparent", "tracestate"];
const SPAN_KIND_CONSUMER = 4;
const STATUS_ERROR = 2;
const SPAN_KEY = Symbol.for("OpenTelemetry Context Key SPAN");
/** A span keeps no more links by default. */
const LINKS_MAX = 128;

/** @typedef {Record<string, string>} Carrier */

const getter = {
	get: (/** @type {Carrier} */ carrier, /** @type {string} */ name) => carrier[name],
	keys: (/** @type {Carrier} */ carrier) => Object.keys(carrier),
};

/** @returns {any} */
function registered() {
	const api = Reflect.get(globalThis, API);
	return api?.context && api.propagation && api.trace ? api : undefined;
}

/**
 * Adds the current span to a list of headers. It replaces the context in forwarded ones.
 * @param {[string, unknown][]} headers
 */
export function withTraceContext(headers) {
	/** @type {[string, unknown][]} */
	const context = [];
	const set = (/** @type {unknown} */ _, /** @type {string} */ name, /** @type {string} */ value) => {
		if (HEADERS.includes(name)) context.push([name, value]);
	};

	const api = registered();
	api?.propagation.inject(api.context.active(), {}, { set });
	return context.length === 0 ? headers : [...headers.filter(([name]) => !HEADERS.includes(name)), ...context];
}

/**
 * Wraps a handler in a span that continues the trace of its message, or has links to the traces of its batch.
 * @template {Message | Message[]} T
 * @param {string} group
 * @param {(input: T) => unknown} handler
 * @returns {(input: T) => unknown}
 */
export const traced = (group, handler) => (input) => {
	const api = registered();
	const messages = /** @type {Message[]} */ (api ? [input].flat() : []);
	const carriers = messages.filter((it) => it.headers.traceparent).slice(0, LINKS_MAX);
	if (!carriers[0]) return handler(input);

	const { topic } = carriers[0];
	const contexts = carriers.map((it) => api.propagation.extract(api.context.active(), it.headers, getter));
	const spans = contexts.flatMap((it) => it.getValue(SPAN_KEY) ?? []);
	const isBatch = messages.length > 1;
	const options = {
		kind: SPAN_KIND_CONSUMER,
		attributes: {
			"messaging.system": "hark",
			"messaging.destination.name": topic,
			"messaging.consumer.group.name": group,
		},
		links: isBatch ? spans.map((it) => ({ context: it.spanContext() })) : [],
	};

	const run = async (/** @type {any} */ span) => {
		try {
			return await handler(input);
		} catch (error) {
			span.recordException(error);
			span.setStatus({ code: STATUS_ERROR });
			throw error;
		} finally {
			span.end();
		}
	};
	const parent = isBatch ? api.context.active() : contexts[0];
	return api.trace.getTracer("hark").startActiveSpan(`process ${topic}`, options, parent, run);
};
