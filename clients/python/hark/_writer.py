"""A producer id and its numbered batches, which a node stores once however often they are sent."""

import random
import time
from collections import deque
from collections.abc import Callable

from . import _formats as formats
from ._errors import ConflictError, HarkError, InvalidError
from ._transport import BYTES, Json, Request, Transport, deadline_in, path_of

# Computing a batch's checksum blocks the event loop, so batches are smaller than a topic allows.
BATCH_BYTES = 256 << 10
# After these errors a batch is not stored, and a new producer id can send it.
OUTDATED = ("topic_changed", "topic_replaced", "out_of_order_sequence", "producer_fenced")
# These errors may be the fault of a single record, as may status 413 from a node or a proxy.
REFUSALS = ("invalid_batch", "invalid_request")

# A record's key, and its encoded fields.
Record = tuple[bytes | None, bytes]
Batch = tuple[int, list[Record]]


class Writer:
    """Sends batches to one topic, one at a time. A write that was cancelled can be resumed without a duplicate."""

    def __init__(self, transport: Transport, topic: str, on_refusal: Callable[[HarkError], None]) -> None:
        self._transport = transport
        self._topic = topic
        self._on_refusal = on_refusal
        self._producer: Json | None = None
        self._sequences: dict[int, int] = {}
        # The records that are not confirmed: first those that have a partition, and then the others.
        self._batches: deque[Batch] = deque()
        self._records: list[Record] = []

    def add(self, records: list[Record]) -> None:
        self._records += records

    def abandon(self) -> int:
        """Drops the unconfirmed records, and returns their number."""
        count = len(self._records) + sum(len(records) for _, records in self._batches)
        self._records = []
        self._batches.clear()
        # The next sequence numbers are unknown.
        self._producer = None
        return count

    async def write(self) -> None:
        """Stores the added records, those of each key in order."""
        deadline = deadline_in(self._transport.retry_for)
        while self._records or self._batches:
            producer = self._producer or await self._register()
            self._batches += _batches(self._records, producer["topic"])
            self._records = []

            try:
                while self._batches and self._producer:
                    await self._send_first(producer)
                    deadline = deadline_in(self._transport.retry_for)
            except HarkError as error:
                if error.code not in OUTDATED or time.monotonic() >= deadline:
                    raise
                self._producer = None
                await self._transport.sleep(0.1)

    async def describe_topic(self) -> Json:
        """Returns the topic's current partitions and limit, with an unused producer id. Creates the topic if needed."""
        return await self._transport.call(Request(path_of("producers", topic=self._topic), b"", BYTES))

    async def _register(self) -> Json:
        producer = await self.describe_topic()
        self._producer = producer
        self._sequences = {}
        # The topic may have other partitions now.
        self._records = [record for _, records in self._batches for record in records] + self._records
        self._batches.clear()
        return producer

    async def _send_first(self, producer: Json) -> None:
        partition, records = self._batches[0]
        sequence = self._sequences.get(partition, 0)
        now = time.time_ns() // 1_000_000
        body = formats.batch([fields for _, fields in records], now, producer["producer_id"], producer["epoch"], sequence)
        path = path_of("topics", self._topic, "batches", partition=partition, topic_id=producer["topic"]["id"])
        request = Request(path, body, BYTES + "hark-no-redirect: true\r\n")

        try:
            receipt = await self._send(request, producer)
        except InvalidError as error:
            if error.code not in REFUSALS and error.status != 413:
                raise
            self._split_first(error)
            if request.is_uncertain:
                # An earlier attempt may have used the sequence number, and the next batch would pass for its repeat.
                self._producer = None
            return

        self._batches.popleft()
        self._sequences[partition] = (sequence + len(records)) % 2**31
        producer["topic"]["partitions"] = receipt.get("partition_count", producer["topic"]["partitions"])

    async def _send(self, request: Request, producer: Json) -> Json:
        try:
            return await self._transport.call(request)
        except ConflictError as error:
            may_be_stored = error.code == "topic_changed" and request.is_uncertain and producer["topic"].get("mode") == "gossip"
            if not may_be_stored:
                raise

        # A node that has missed the change may have the batch, and recognizes it only under the same producer id.
        request.headers = BYTES
        return await self._transport.call(request)

    def _split_first(self, refusal: HarkError) -> None:
        """Halves a refused batch, so that in the end only the offending records fail."""
        partition, records = self._batches.popleft()
        half = len(records) // 2
        if half:
            self._batches.extendleft([(partition, records[half:]), (partition, records[:half])])
        else:
            self._on_refusal(refusal)


def _batches(records: list[Record], topic: Json) -> list[Batch]:
    limit = min(BATCH_BYTES, topic["max_message_bytes"]) - formats.BATCH_HEADER_BYTES
    partitions = topic["partitions"]
    keyless = random.randrange(partitions)
    batches: list[Batch] = []
    filling: dict[int, list[Record]] = {}
    room = [0] * partitions

    for record in records:
        key, fields = record
        partition = keyless if key is None or partitions == 1 else formats.partition_of(key, partitions)
        size = len(fields) + formats.RECORD_OVERHEAD_BYTES
        if room[partition] < size:
            filling[partition] = []
            room[partition] = limit
            batches.append((partition, filling[partition]))
        filling[partition].append(record)
        room[partition] -= size

    return batches
