"""Checks that a trace continues from each way of publishing into each kind of handler."""

import os

from hark import Hark
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider

TOPIC = os.environ["TOPIC"]
trace.set_tracer_provider(TracerProvider())
tracer = trace.get_tracer("test")
traces: list[int] = []


def note_trace(_: object) -> None:
    traces.append(trace.get_current_span().get_span_context().trace_id)


def note_links(_: object) -> None:
    traces.extend(it.context.trace_id for it in trace.get_current_span().links)  # type: ignore[attr-defined]


with Hark() as hark:
    with tracer.start_as_current_span("publish") as span:
        hark.publish(TOPIC, 1, headers={"traceparent": f"00-{'1' * 32}-{'1' * 16}-01"})
        with hark.producer(TOPIC) as producer:
            producer.send(2)
        with hark.transaction() as transaction:
            transaction.publish(TOPIC, 3)

    hark.consume(TOPIC, f"{TOPIC}.each", note_trace, until="end")
    hark.consume_batches(TOPIC, f"{TOPIC}.batches", note_links, until="end")
    hark.work(TOPIC, f"{TOPIC}.jobs", note_trace, concurrency=2, until="end")

assert traces == [span.get_span_context().trace_id] * 9, traces
