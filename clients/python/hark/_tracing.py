"""Carries W3C Trace Context in headers, if the application has imported OpenTelemetry."""

import importlib
import sys
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import cache
from typing import Any

TRACING_API = "opentelemetry.trace"
# A span keeps no more links by default.
LINKS_MAX = 128


def is_tracing() -> bool:
    return TRACING_API in sys.modules


def with_trace_context(headers: Mapping[str, Any] | None) -> Mapping[str, Any] | None:
    """Adds the current span. It replaces the context in forwarded headers."""
    if TRACING_API not in sys.modules:
        return headers

    context: dict[str, str] = {}
    _propagator().inject(context)
    if not context:
        return headers
    return {name: value for name, value in (headers or {}).items() if name != "tracestate"} | context


def handler_span(topic: str, group: str, headers: Sequence[Mapping[str, Any]]) -> AbstractContextManager[object]:
    """Returns a span that continues the trace of one message, or has links to the traces of a batch."""
    traced = [it for it in headers if isinstance(it.get("traceparent"), str)] if is_tracing() else []
    if not traced:
        return nullcontext()

    trace = sys.modules[TRACING_API]
    contexts = [_propagator().extract(_text_headers(it)) for it in traced[:LINKS_MAX]]
    if len(headers) == 1:
        relation = {"context": contexts[0]}
    else:
        relation = {"links": [trace.Link(trace.get_current_span(it).get_span_context()) for it in contexts]}

    attributes = {"messaging.system": "hark", "messaging.destination.name": topic, "messaging.consumer.group.name": group}
    span: AbstractContextManager[object] = trace.get_tracer("hark").start_as_current_span(
        f"process {topic}", kind=trace.SpanKind.CONSUMER, attributes=attributes, **relation
    )
    return span


def _text_headers(headers: Mapping[str, Any]) -> dict[str, str]:
    return {name: value for name, value in headers.items() if isinstance(value, str)}


@cache
def _propagator() -> Any:
    """The global propagator may add other headers, and a node would then take a repeated message id for a reused one."""
    return importlib.import_module(f"{TRACING_API}.propagation.tracecontext").TraceContextTextMapPropagator()
