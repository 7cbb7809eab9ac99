"""Publishes that are retried on another node, and groups that continue without their coordinator."""

import json
import signal
import struct
import time
import uuid
from contextlib import closing
from functools import partial
from http.client import HTTPConnection, HTTPException
from typing import Any, NamedTuple

from tests.harktest import waiting
from tests.harktest.node import Node
from tests.harktest.options import OPTIONS
from tests.harktest.waiting import Failure, NotYet, eventually

from . import checks
from .doors import TOPIC, call
from .fixture import Fixture
from .model import Message, Record
from .writers import send

# A paused node may learn of a retry before it handles the original, so one message does not suffice to get two copies.
RETRIED_AT_ONCE = 6
# In seconds. A group that has yet to finish a period in leader mode need not progress on an isolated node.
FALLBACK_WAIT = 15
# In seconds. No request shows when a coordinator has shared its progress with the other nodes.
PROGRESS_DELAY = 1.5


class Publish(NamedTuple):
    """A request that may be sent any number of times."""

    message: Message
    target: str
    body: bytes
    media_type: str

    def to_all_replicas(self) -> Publish:
        separator = "&" if "?" in self.target else "?"
        return self._replace(target=f"{self.target}{separator}acks=all")

    def begin(self, node: Node) -> HTTPConnection:
        connection = HTTPConnection(node.address, timeout=OPTIONS.deadline)
        connection.request("POST", self.target, self.body, {"content-type": self.media_type, "hark-no-redirect": "true"})
        return connection

    def send(self, node: Node) -> Any:
        try:
            with closing(self.begin(node)) as connection:
                response = connection.getresponse()
                receipt = json.load(response)
        except (OSError, HTTPException) as error:
            raise NotYet(f"a retried publish: {error}") from None
        if response.status != 200:
            raise NotYet(f"a retried publish: {response.status} {receipt}")
        return receipt


class Retries(Fixture):
    def retry(self, marker: str, first_number: str, second_number: str, state: str) -> None:
        """Sends messages with a producer sequence or an id to one node, which may be paused, and again to another."""
        self.heal()
        self._until_known()
        first = self._node(first_number)
        second = self._node(second_number if second_number != first_number else str((int(first_number) + 1) % 3))
        publishes = [self._prepare(marker, second) for _ in range(RETRIED_AT_ONCE if state == "paused" else 1)]
        if state == "paused":
            self._retry_past_pause(publishes, first, second)
            return

        [publish] = publishes
        if self.uncommitted:
            # An open transaction hides the message from readers, so only its receipt can show that all nodes have it.
            self._note_receipt(publish, eventually(lambda: publish.to_all_replicas().send(first)))
        else:
            self._note_receipt(publish, eventually(lambda: publish.send(first)))
            eventually(lambda: checks.has(second, publish.message))

        receipt = eventually(lambda: publish.send(second))
        if not receipt.get("duplicate"):
            raise Failure(f"a retry on another node was stored again: {publish.message.value}, with its {marker}")
        self._note_receipt(publish, receipt)

    def repeat_id_at(self, number: str) -> None:
        """Repeats the last message with an id through any node that has it, whatever has happened to the topic since."""
        if self.with_id and self.with_id[1].value in self.model.required():
            node, message = self._node(number), self.with_id[1]
            eventually(lambda: checks.has(node, message))
            receipt, is_duplicate = eventually(lambda: send("http", node, message, id=message.value))
            if not is_duplicate:
                raise Failure(f"a message id is unknown on another node: {message.value}")
            self.model.note([receipt])

    def read_alone(self, name: str, number: str) -> None:
        """Lets a group or queue of a gossip topic continue on one node while the others are paused."""
        self.heal()
        if self.model.mode != "gossip":
            return
        self.end_transaction("commit")
        node, reader = self._node(number), self._reader(name)
        eventually(lambda: checks.stored(self.model, self.cluster, node))
        latest = [it for it in self.model.messages if it in self.model.required()][-1:]
        time.sleep(PROGRESS_DELAY)
        self.isolate(number)
        give_up = time.monotonic() + FALLBACK_WAIT

        def catch_up() -> None:
            if not (self.model.was_leader and time.monotonic() > give_up):
                reader.advance(node)
                waiting.expect_none(set(latest) - {it.value for it in reader.records}, f"messages did not reach {name} alone")

        eventually(catch_up)
        time.sleep(PROGRESS_DELAY)
        self.heal()
        self.read(name, number)

    def _prepare(self, marker: str, node: Node) -> Publish:
        message = self.model.add(None, key=f"own-{uuid.uuid4()}", has_id=marker == "id")
        if marker == "id":
            fields = {"topic": TOPIC, "key": message.key, "message": message.value, "id": message.value}
            return Publish(message, "/publish", json.dumps(fields).encode(), "application/json")
        grant = eventually(lambda: call(node, f"/producers?topic={TOPIC}", b""))
        batch = _first_batch(grant["producer_id"], grant["epoch"], message)
        return Publish(message, f"/topics/{TOPIC}/batches?partition=0", batch, "application/octet-stream")

    def _retry_past_pause(self, publishes: list[Publish], first: Node, second: Node) -> None:
        first.signal(signal.SIGSTOP)
        originals = [it.begin(first) for it in publishes]
        for publish in publishes:
            # Neither node of a gossip topic knows of the other's copy.
            publish.message.may_have_copy = publish.message.may_repeat = self.model.mode == "gossip"
            self._note_receipt(publish, eventually(partial(publish.send, second)))

        first.signal(signal.SIGCONT)
        for connection in originals:
            with closing(connection):
                connection.getresponse().read()
        self.cluster.wait_until_healthy()
        self._note_fault()

    def _note_receipt(self, publish: Publish, receipt: Any) -> None:
        self.model.note([Record(receipt["partition"], receipt["offset"], publish.message.value)])


def _first_batch(producer: int, epoch: int, message: Message) -> bytes:
    """Returns a record batch with sequence 0. Its one record is short enough for lengths of one byte."""

    def sized(data: bytes) -> bytes:
        return bytes([2 * len(data)]) + data

    now = int(time.time() * 1000)
    record = sized(b"\0\0\0" + sized(message.key.encode()) + sized(message.value.encode()) + b"\0")
    checked = struct.pack(">hiqqqhii", 0, 0, now, now, producer, epoch, 0, 1) + record
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, _crc32c(checked)) + checked


def _crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF
