"""Producers, which send many messages in batches."""

import os
import sys
from typing import Self

from . import _formats as formats
from ._errors import InvalidError
from ._exits import delay_termination
from ._lifecycle import Lifecycle
from ._outbox import Outbox
from ._runtime import run
from ._tracing import TRACING_API, with_trace_context
from ._transport import Transport
from ._values import Headers, Key, Serializer, header_pairs, key_text, to_bytes
from ._writer import Record

# For a larger message, `send` first asks for the topic's limit. Almost every topic accepts the smaller ones.
UNCHECKED_BYTES_MAX = 1 << 20


class AsyncProducer:
    """Sends messages in batches, those of each key in order. A message that the topic refuses fails alone.

    If the cluster stays unavailable, the unconfirmed messages are dropped. The next `send` and `flush` then raise the error.
    """

    def __init__(self, transport: Transport, lifecycle: Lifecycle, serializer: Serializer, topic: str) -> None:
        self._transport = transport
        self._lifecycle = lifecycle
        self._serializer = serializer
        self._topic = topic
        self._is_closed = False
        self._accepted_bytes_max = UNCHECKED_BYTES_MAX
        # After a fork, the messages in the buffer remain the parent's, and the child needs a producer id of its own.
        self._outboxes: dict[int, Outbox] = {}

    async def send(self, value: object, *, key: Key = None, headers: Headers = None) -> None:
        """Queues a message. Waits only while the buffer is full."""
        if record := self._try_send(value, key, headers):
            await self._send_slowly(record)

    async def flush(self) -> None:
        """Waits until the queued messages are on disk. Raises an error if one has failed since the previous flush."""
        await self._outbox().flush()

    async def close(self) -> None:
        """Flushes, and refuses further messages."""
        await self.__aexit__(None, None, None)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, kind: object, cause: BaseException | None, traceback: object) -> None:
        self._is_closed = True
        await self._outbox().finish(cause)

    def _try_send(self, value: object, key: Key, headers: Headers) -> Record | None:
        """Queues a message if that needs no waiting. Otherwise returns its record."""
        if self._is_closed:
            raise InvalidError("producer_closed", "the producer is closed")
        if self._lifecycle.is_closed:
            self._lifecycle.check_open()

        # These are the most common types, and a call costs as much as encoding them.
        key_data = None if key is None else key.encode() if type(key) is str else to_bytes(key, key_text)
        data = value if type(value) is bytes else value.encode() if type(value) is str else to_bytes(value, self._serializer)
        pairs = _encoded(with_trace_context(headers)) if headers or TRACING_API in sys.modules else ()

        record = (key_data, formats.record_fields(key_data, data, pairs))
        is_queued = len(record[1]) <= self._accepted_bytes_max and self._outbox().try_add(record)
        return None if is_queued else record

    async def _send_slowly(self, record: Record) -> None:
        outbox = self._outbox()
        size = len(record[1])

        if size > self._accepted_bytes_max:
            limit = (await outbox.writer.describe_topic())["topic"]["max_message_bytes"]
            self._accepted_bytes_max = limit - formats.BATCH_HEADER_BYTES
            if size > self._accepted_bytes_max:
                raise InvalidError("message_too_large", f"the message has {size} bytes, and {self._topic} takes at most {limit}")
        await outbox.add(record)

    def _outbox(self) -> Outbox:
        process = os.getpid()
        if known := self._outboxes.get(process):
            return known

        delay_termination()
        return self._outboxes.setdefault(process, Outbox(self._transport, self._topic))


def _encoded(headers: Headers) -> list[tuple[bytes, bytes | None]]:
    return [(name.encode(), to_bytes(text, key_text)) for name, text in header_pairs(headers)]


class Producer:
    """Sends messages in batches, those of each key in order. A message that the topic refuses fails alone.

    If the cluster stays unavailable, the unconfirmed messages are dropped. The next `send` and `flush` then raise the error.
    """

    def __init__(self, producer: AsyncProducer) -> None:
        self._producer = producer

    def send(self, value: object, *, key: Key = None, headers: Headers = None) -> None:
        """Queues a message. Waits only while the buffer is full."""
        if record := self._producer._try_send(value, key, headers):
            run(self._producer._send_slowly(record))

    def flush(self) -> None:
        """Waits until the queued messages are on disk. Raises an error if one has failed since the previous flush."""
        run(self._producer.flush())

    def close(self) -> None:
        """Flushes, and refuses further messages."""
        run(self._producer.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, cause: BaseException | None, traceback: object) -> None:
        run(self._producer.__aexit__(kind, cause, traceback))
