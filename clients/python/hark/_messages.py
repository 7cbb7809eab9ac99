"""Messages, receipts and gaps, as nodes send them."""

import base64
import json
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from ._pages import Page
from ._runtime import Runtime, log
from ._transport import Json


@dataclass(frozen=True)
class Receipt:
    """The place of a message on disk. A delayed message has only `id` and `deliver_at` instead."""

    topic: str
    partition: int | None = None
    offset: int | None = None
    timestamp: int | None = None
    # Whether an earlier attempt, or an earlier publish with this id, had stored the message.
    duplicate: bool = False
    id: str | None = None
    deliver_at: int | None = None
    # The version of a message with a key, for `publish_if`. Not set in a transaction.
    version: str | None = None
    # The number of disks that hold the message. Not set by `publish_if`.
    copies: int | None = None

    @staticmethod
    def _parse(answer: Json) -> Receipt:
        # The constructor of a frozen class takes ten times as long.
        receipt = object.__new__(Receipt)
        receipt.__dict__.update(answer)
        return receipt


@dataclass(frozen=True)
class Gap:
    """Offsets that can no longer be read, from `start` (inclusive) to `end` (exclusive)."""

    topic: str
    partition: int
    start: int
    end: int
    reason: str


class Message:
    """A received message. `key` and the values of `headers` are text, or bytes if they are not UTF-8."""

    def __init__(self, topic: str, record: Json, page: Page | None = None, index: int = 0) -> None:
        self.topic: str = record.get("topic", topic)
        self.partition: int = record["partition"]
        self.offset: int = record["offset"]
        # Milliseconds since 1970.
        self.timestamp: int = record["timestamp"]
        self.key: str | bytes | None = (
            _decoded(record["key"], record["key_encoding"]) if "key_encoding" in record else record["key"]
        )
        # The version of a message with a key, for `publish_if`.
        self.version: str | None = record.get("version")
        self.headers: dict[str, Any] = record["headers"] and {name: _header(value) for name, value in record["headers"].items()}

        text = record["message"]
        # Whether the message deletes its key. Its data is then empty.
        self.is_tombstone: bool = text is None
        self.data: bytes = base64.b64decode(text or "") if record.get("message_encoding") == "base64" else (text or "").encode()
        self._page = page
        self._index = index

    @property
    def text(self) -> str:
        return self.data.decode()

    def json(self) -> Any:
        return None if self.is_tombstone else json.loads(self.data)

    @property
    def cursor(self) -> str | None:
        """The position after this message, at which `subscribe` can resume. Jobs and the result of `last` have none."""
        return self._page.cursor_after(self._index + 1) if self._page else None

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.topic}/{self.partition}@{self.offset} key={self.key!r} {self.data[:60]!r}>"


class Job(Message):
    """A message of a queue, which this worker has leased. `attempt` counts from 1."""

    def __init__(self, topic: str, record: Json, queue: str) -> None:
        super().__init__(topic, record)
        self.attempt: int = record["attempt"]
        # Set once the worker learns that the lease has ended. Another worker may then have the job.
        self.is_lease_lost = False
        self._queue = queue
        self._lease: str = record["lease"]
        self._lease_seconds: float = record["lease_ms"] / 1000
        # Whether a transaction has been sent that acknowledges the job, and whether it has done so.
        self._is_in_transaction = False
        self._is_acknowledged = False


@dataclass
class Reporter:
    runtime: Runtime
    topic: str
    on_gap: Callable[[Gap], object] | None
    _unavailable: list[Json] = field(default_factory=list)

    async def report(self, answer: Json) -> None:
        """Reports the gaps in the response to a poll or take, and logs partitions that have become unavailable."""
        unavailable = answer.get("unavailable", [])
        if unavailable and not self._unavailable:
            log.warning("%d partitions of %s are unavailable: %s", len(unavailable), self.topic, unavailable[0]["reason"])
        self._unavailable = unavailable

        for entry in answer.get("gaps", []):
            gap = Gap(entry.get("topic", self.topic), entry["partition"], entry["from"], entry["to"], entry["reason"])
            if self.on_gap:
                await self.runtime.call(self.on_gap, gap)
            else:
                log.warning("messages were %s before they were read: %s", gap.reason, gap)


def _decoded(text: str | None, encoding: str | None) -> str | bytes | None:
    return base64.b64decode(text) if text and encoding == "base64" else text


def _header(value: Any) -> Any:
    if isinstance(value, list):
        return [_header(it) for it in value]
    return base64.b64decode(value["base64"]) if isinstance(value, dict) else value
