"""Publishes single messages. With asyncio, concurrent ones share a request."""

import asyncio
import math
import os

from ._errors import HarkError
from ._messages import Receipt
from ._runtime import AsyncRuntime
from ._transport import NDJSON, Json, Request, Transport, deadline_in, encode_json, path_of

# The limits of a shared request. A larger message goes alone, because it would delay the others.
SHARED_MESSAGES_MAX = 256
SHARED_MESSAGE_BYTES_MAX = 16 << 10

# Each message's JSON, and the future of its receipt. None as the result means that the message must be sent again, alone.
Round = list[tuple[bytes, "asyncio.Future[Json | None]"]]


def new_id() -> str:
    return os.urandom(16).hex()


class Publisher:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._may_share = isinstance(transport.runtime, AsyncRuntime)
        self._in_flight = 0
        # The rounds that have not been sent yet, by event loop and topic.
        self._rounds: dict[tuple[asyncio.AbstractEventLoop, str], Round] = {}
        # An event loop keeps only weak references to its tasks.
        self._senders: set[asyncio.Task[None]] = set()

    async def publish(self, fields: Json) -> Receipt:
        """Publishes a message that has an id, so that it can be repeated."""
        body = encode_json(fields).encode()
        # A publish that has no company does not wait for any.
        is_shared = self._may_share and self._in_flight > 0 and len(body) <= SHARED_MESSAGE_BYTES_MAX

        self._in_flight += 1
        try:
            receipt = await self._join(fields["topic"], body) if is_shared and deadline_in(math.inf) == math.inf else None
            return Receipt._parse(receipt or await self._transport.call(Request("/publish", body)))
        finally:
            self._in_flight -= 1

    def _join(self, topic: str, body: bytes) -> asyncio.Future[Json | None]:
        """Adds a message to the round that leaves in the next turn of the event loop."""
        loop = asyncio.get_running_loop()
        receipt: asyncio.Future[Json | None] = loop.create_future()
        joined = self._rounds.get((loop, topic))

        if joined is None or len(joined) == SHARED_MESSAGES_MAX:
            joined = []
            self._rounds[loop, topic] = joined
            # A task could start at once, if the loop has an eager task factory.
            loop.call_soon(self._start, loop, topic, joined)
        joined.append((body, receipt))
        return receipt

    def _start(self, loop: asyncio.AbstractEventLoop, topic: str, messages: Round) -> None:
        if self._rounds.get((loop, topic)) is messages:
            del self._rounds[loop, topic]
        sender = loop.create_task(self._send(topic, messages))
        self._senders.add(sender)
        sender.add_done_callback(self._senders.discard)

    async def _send(self, topic: str, messages: Round) -> None:
        """Makes one attempt. After any failure, each caller retries by itself, and so gets its own error."""
        wanted = [it for it in messages if not it[1].done()]
        request = Request(path_of("topics", topic, "records", each="true"), b"\n".join(body for body, _ in wanted), NDJSON)
        try:
            if len(wanted) > 1:
                results = (await self._transport.call_once(request))["results"]
                for (_, receipt), result in zip(wanted, results, strict=True):
                    if not receipt.done():
                        receipt.set_result(result.get("receipt"))
        except HarkError as error:
            # Release 0.4.0 does not know the parameter.
            self._may_share &= error.code != "invalid_query"
        finally:
            for _, receipt in wanted:
                if not receipt.done():
                    receipt.set_result(None)
