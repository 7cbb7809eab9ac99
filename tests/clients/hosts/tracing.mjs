// Checks that a trace continues from each way of publishing into each kind of handler.

import assert from "node:assert/strict";
import { trace } from "@opentelemetry/api";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { Hark } from "../../../clients/js/src/index.js";

const topic = process.env.TOPIC;
new NodeTracerProvider().register();
const hark = new Hark();

const traceId = await trace.getTracer("test").startActiveSpan("publish", async (span) => {
	await hark.publish(topic, 1, { headers: { traceparent: `00-${"1".repeat(32)}-${"1".repeat(16)}-01` } });
	const producer = hark.producer(topic);
	await producer.send(2);
	await producer.close();
	await hark.transaction((tx) => tx.publish(topic, 3));
	return span.spanContext().traceId;
});

const traces = [];
const noteTrace = () => traces.push(trace.getActiveSpan().spanContext().traceId);
const noteLinks = () => traces.push(...trace.getActiveSpan().links.map((it) => it.context.traceId));
await hark.consume(topic, `${topic}.each`, noteTrace, { until: "end" });
await hark.consumeBatches(topic, `${topic}.batches`, noteLinks, { until: "end" });
await hark.work(topic, `${topic}.jobs`, noteTrace, { concurrency: 2, until: "end" });
assert.deepEqual(traces, Array(9).fill(traceId));
