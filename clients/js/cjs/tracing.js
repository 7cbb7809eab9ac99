"use strict";
Object.defineProperty(exports, "__esModule", { value: true });
exports.traced = void 0;
exports.withTraceContext = withTraceContext;
const API = Symbol.for("opentelemetry.js.api.1");
const HEADERS = ["traceparent", "tracestate"];
const SPAN_KIND_CONSUMER = 4;
const STATUS_ERROR = 2;
const SPAN_KEY = Symbol.for("OpenTelemetry Context Key SPAN");
const LINKS_MAX = 128;
const getter = {
    get: (carrier, name) => carrier[name],
    keys: (carrier) => Object.keys(carrier),
};
function registered() {
    const api = Reflect.get(globalThis, API);
    return api?.context && api.propagation && api.trace ? api : undefined;
}
function withTraceContext(headers) {
    const context = [];
    const set = (_, name, value) => {
        if (HEADERS.includes(name))
            context.push([name, value]);
    };
    const api = registered();
    api?.propagation.inject(api.context.active(), {}, { set });
    return context.length === 0 ? headers : [...headers.filter(([name]) => !HEADERS.includes(name)), ...context];
}
const traced = (group, handler) => (input) => {
    const api = registered();
    const messages = (api ? [input].flat() : []);
    const carriers = messages.filter((it) => it.headers.traceparent).slice(0, LINKS_MAX);
    if (!carriers[0])
        return handler(input);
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
    const run = async (span) => {
        try {
            return await handler(input);
        }
        catch (error) {
            span.recordException(error);
            span.setStatus({ code: STATUS_ERROR });
            throw error;
        }
        finally {
            span.end();
        }
    };
    const parent = isBatch ? api.context.active() : contexts[0];
    return api.trace.getTracer("hark").startActiveSpan(`process ${topic}`, options, parent, run);
};
exports.traced = traced;
