"""Messages, receipts and gaps, and their form in JSON."""

import base64
import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from ._formats import Cursor
from ._runtime import Runtime, log
from ._transport import Json, present

Key = str | bytes | None
Headers = Mapping[str, str | bytes | None | Sequence[str | bytes | None]] | None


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

    @staticmethod
    def _parse(answer: Json) -> "Receipt":
        return Receipt(**{name: answer[name] for name in Receipt.__dataclass_fields__ if name in answer})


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

    def __init__(self, topic: str, record: Json, page: "Page | None" = None, index: int = 0) -> None:
        self.topic: str = record.get("topic", topic)
        self.partition: int = record["partition"]
        self.offset: int = record["offset"]
        # Milliseconds since 1970.
        self.timestamp: int = record["timestamp"]
        self.key = _field(record, "key")
        # The version of a message with a key, for `publish_if`.
        self.version: str | None = record.get("version")
        self.headers: dict[str, Any] = {name: _header(value) for name, value in record["headers"].items()}
        # Whether the message deletes its key. Its data is then empty.
        self.is_tombstone: bool = record["message"] is None
        self.data = to_bytes(_field(record, "message")) or b""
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
        self._lease = {"group": queue, "leases": [record["lease"]]}
        self._lease_seconds: float = record["lease_ms"] / 1000
        # Whether a transaction has acknowledged the job.
        self._is_acknowledged = False


class Page:
    """The positions in the response to a poll, and how far a group has processed it."""

    def __init__(self, answer: Json, previous: str | None, group: str | None = None) -> None:
        self.group = group
        # The group's position, at which a transaction must begin. A poll of several topics has none.
        self.committed: str | None = answer.get("from")
        # Whether the group may have given the records to another member.
        self.is_lost = False
        # The number of records that were delivered or, in a group, processed.
        self.done = 0
        self.cursor: str = answer["cursor"]
        self._previous = previous

        ids = {name: bytes.fromhex(it[:16]) for name, it in answer.get("topic_ids", {}).items()}
        self._places = [(ids.get(it.get("topic"), b""), it["partition"], it["offset"]) for it in answer["records"]]

    def cursor_after(self, count: int) -> str | None:
        """Returns the position after the first records. If the cursor's format is unknown, it may be an earlier one."""
        if count == len(self._places):
            return self.cursor
        if (cursor := Cursor.parse(self.cursor)) is None:
            return self._previous

        # Move each partition back to its first record that is not among the first `count`.
        for topic, partition, offset in reversed(self._places[count:]):
            if topic not in cursor.topics:
                return self._previous
            cursor.topics[topic][partition] = offset
        return str(cursor)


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


def to_bytes(value: object) -> bytes | None:
    """Encodes text as UTF-8, keeps bytes and None, and encodes any other value as JSON."""
    if value is None:
        return None
    if isinstance(value, bytes | bytearray | memoryview):
        return bytes(value)
    if isinstance(value, str):
        return value.encode()
    return json.dumps(value, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()


def header_pairs(headers: Headers) -> list[tuple[bytes, bytes | None]]:
    """Encodes headers in any form that `Message.headers` has. Drops `hark-id`, or a forwarded copy would count as a retry."""
    pairs = []
    for name, values in (headers or {}).items():
        for value in values if isinstance(values, list | tuple) else [values]:
            if not (isinstance(name, str) and isinstance(value, str | bytes | None)):
                raise TypeError(f"the header {name!r} must have a str as its name, and a str or bytes as its value")
            if name != "hark-id":
                pairs.append((name.encode(), to_bytes(value)))
    return pairs


def to_json(topic: str, value: object, key: Key, headers: Headers) -> Json:
    """Returns the fields of a message for `/publish` and `/transactions`."""
    fields: Json = {"topic": topic, "headers": {}}
    for header, data in header_pairs(headers):
        fields["headers"].setdefault(header.decode(), []).append(None if data is None else _text(data))

    return present(fields | json_field("key", key) | json_field("message", value))


def json_field(name: str, value: object) -> Json:
    """Returns a key or a message as a field, with a second field for its encoding unless it is text."""
    data = to_bytes(value)
    text = None if data is None else _text(data)
    return {name: text["base64"], f"{name}_encoding": "base64"} if isinstance(text, dict) else {name: text}


def _text(data: bytes) -> str | dict[str, str]:
    try:
        return data.decode()
    except UnicodeDecodeError:
        return {"base64": base64.b64encode(data).decode()}


def _field(record: Json, name: str) -> str | bytes | None:
    text: str | None = record[name]
    return base64.b64decode(text) if text and record.get(f"{name}_encoding") == "base64" else text


def _header(value: Any) -> Any:
    if isinstance(value, list):
        return [_header(it) for it in value]
    return base64.b64decode(value["base64"]) if isinstance(value, dict) else value
