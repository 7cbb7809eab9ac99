"""The reference model: a topic is a list of messages, whatever happens to its mode, partitions and nodes."""

import itertools
from collections import Counter
from collections.abc import Container, Hashable, Iterable
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from typing import NamedTuple

from tests.harktest.waiting import Failure, expect_none

KEYS = 8


class Record(NamedTuple):
    # Both are -1 if the protocol does not show them.
    partition: int
    offset: int
    value: str


class DatedRecord(NamedTuple):
    """A record with its publisher's timestamp. Of a key's last records in all logs, the greatest is its value."""

    generation: int
    timestamp: int
    offset: int
    partition: int
    value: str


@dataclass
class Message:
    key: str
    value: str
    # Messages with the same key and origin keep their order. None promises no order.
    origin: Hashable | None
    # A retry without a known outcome, or a republish, may have stored it again.
    may_repeat: bool = False
    # Two nodes may have accepted it. A reader whose node has both copies must get it once.
    may_have_copy: bool = False
    is_deleted: bool = False
    # Retention has deleted the whole topic since, and so any repeat too.
    has_expired: bool = False
    # Compaction, retention by consumption, or a deletion on only some nodes may have removed it.
    may_be_gone: bool = False
    # Its transaction is open, so no reader may have it.
    is_uncommitted: bool = False
    has_id: bool = False
    # The highest QoS with which MQTT delivers it.
    qos: int = 1

    def may_be_stored_twice(self) -> bool:
        return self.may_repeat and not self.has_expired


@dataclass
class Model:
    mode: str
    # The partitions that Kafka clients see.
    partitions: int
    messages: dict[str, Message] = field(default_factory=dict)
    # The values of aborted and refused transactions. They are not in `messages`, so no count includes them.
    aborted: set[str] = field(default_factory=set)
    # The value that each partition and offset has ever named, in a receipt or a read.
    named: dict[tuple[int, int], str] = field(default_factory=dict)
    # The value of each name that has a retained MQTT message.
    retained: dict[str, str] = field(default_factory=dict)
    # The last record in each log of the keys with their publishers' timestamps. Only the latest generation counts.
    dated: dict[str, list[DatedRecord]] = field(default_factory=dict)
    # The id of the topic's latest link, and a number that grows with each change of mode or partitions.
    link: str = ""
    generation: int = 0
    # The generations in leader mode.
    led: set[int] = field(default_factory=set)
    may_have_jumped: bool = False
    is_compacted: bool = False
    deletes_consumed: bool = False
    # Retention has been on, by age or by consumption. It also deletes markers and aborted records.
    may_have_trimmed: bool = False
    has_deleted_records: bool = False
    was_gossip: bool = False
    was_leader: bool = False
    # Markers and aborted records take up offsets.
    has_markers: bool = False
    # Nodes have stored MQTT sessions themselves, so a fault can repeat even a message with QoS 2.
    had_local_sessions: bool = False
    # Continues when the topic is recreated, so that no value is used twice.
    numbers: itertools.count[int] = field(default_factory=itertools.count)

    def add(
        self, origin: Hashable | None, *, key: str | None = None, is_uncommitted: bool = False, has_id: bool = False
    ) -> Message:
        number = next(self.numbers)
        key = key or f"key{number % KEYS}"
        message = self.messages[f"m{number}"] = Message(key, f"m{number}", origin, is_uncommitted=is_uncommitted, has_id=has_id)
        self.note_superseded()
        return message

    def add_retained(self) -> Message:
        """Uses only two names, so that values replace each other."""
        message = self.add(None, key=f"state{len(self.messages) % 2}")
        self.retained[message.key] = message.value
        return message

    def add_dated(self, message: Message, record: DatedRecord) -> None:
        others = self.dated.get(message.key, [])
        others = [it for it in others if it.generation == record.generation and it.partition != record.partition]
        self.dated[message.key] = [*others, record]
        if self.mode == "leader":
            self.led.add(record.generation)

    def newest_value(self, key: str) -> str | None:
        """Returns the value that a lookup must find, or None if that is not known."""
        messages = [it for it in self.messages.values() if it.key == key]
        # A message that is stored again counts as new.
        if not messages or any(it.may_be_stored_twice() for it in messages) or messages[-1].value not in self.required():
            return None
        if key not in self.dated:
            return messages[-1].value
        return None if self.may_have_trimmed or self.has_deleted_records else max(self.dated[key]).value

    def end_transaction(self, messages: list[Message], *, commits: bool) -> None:
        for message in messages:
            message.is_uncommitted = False
            if not commits:
                self.aborted.add(self.messages.pop(message.value).value)
        self.note_superseded()

    def note_superseded(self) -> None:
        committed = [it for it in self.messages.values() if not it.is_uncommitted]
        newest = {it.key: it for it in committed}
        for message in committed:
            message.may_be_gone |= self.is_compacted and newest[message.key] is not message

    def note(self, records: Iterable[Record]) -> None:
        for partition, offset, value in records:
            if offset >= 0 and (first := self.named.setdefault((partition, offset), value)) != value:
                raise Failure(f"an offset names two records: {partition}/{offset} is {first} and {value}")

    def required(self) -> set[str]:
        """Returns the values that every reader must get. An open transaction may hold back all later messages."""
        stable = itertools.takewhile(lambda it: not it.is_uncommitted, self.messages.values())
        return {it.value for it in stable if not (it.is_deleted or it.may_be_gone)}

    def is_exact(self) -> bool:
        """Returns whether the number of stored records is known."""
        return not any(
            it.may_be_stored_twice() or it.is_uncommitted or (it.may_be_gone and not it.is_deleted)
            for it in self.messages.values()
        )

    def check_committed(self, reader: str, values: Iterable[str]) -> None:
        hidden = self.aborted | {it.value for it in self.messages.values() if it.is_uncommitted}
        if found := hidden.intersection(values):
            raise Failure(f"{reader} got messages of an aborted or open transaction: {found}")

    def check_read(
        self,
        reader: str,
        records: list[Record],
        *,
        in_order: bool,
        repeatable: Container[str] = (),
        earlier: AbstractSet[str] = frozenset(),
    ) -> None:
        """Checks all that a reader has received. Raises NotYet if only messages are missing.

        The reader may get the `repeatable` values twice, and need not get the `earlier` ones, which may be of a deleted topic.
        """
        self.note(records)
        counts = Counter(it.value for it in records)
        self.check_committed(reader, counts)
        for value in earlier - self.messages.keys():
            del counts[value]
        if unknown := counts.keys() - self.messages.keys():
            raise Failure(f"{reader} got unknown messages: {unknown}")
        if repeats := [
            it for it, count in counts.items() if count > 1 and not (it in repeatable or self.messages[it].may_repeat)
        ]:
            raise Failure(f"{reader} got messages twice: {repeats}")
        if in_order:
            self._check_order(reader, counts)
        expect_none(self.required() - earlier - counts.keys(), f"messages did not reach {reader}")

    def _check_order(self, reader: str, values: Iterable[str]) -> None:
        latest: dict[Hashable, int] = {}
        for value in values:
            message, number = self.messages[value], int(value[1:])
            if message.origin is not None:
                if (previous := latest.get((message.origin, message.key), -1)) > number:
                    raise Failure(f"{reader} got a key out of order: {value} after m{previous}")
                latest[message.origin, message.key] = number
