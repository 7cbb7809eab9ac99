"""Batches and transactions, each stored once however often it is retried."""

import os
import random
import threading
import time
import uuid
from collections import deque
from typing import NamedTuple
from urllib.parse import quote

from . import _formats as formats
from ._errors import AuthError, ConflictError, HarkError, InvalidError, NotFoundError, UnavailableError
from ._messages import Headers, Job, Key, Message, Receipt, header_pairs, to_bytes, to_json
from ._runtime import Task, log, run
from ._transport import Json, Request, Transport

# A producer's `send` waits while this many bytes are unconfirmed.
BUFFER_BYTES = 8 << 20
# Computing a batch's checksum blocks the event loop, so batches are smaller than a topic allows.
BATCH_BYTES = 256 << 10
# After these errors a batch is not stored, and a new producer id can send it.
OUTDATED = ("topic_changed", "topic_replaced", "out_of_order_sequence", "producer_fenced")


class Record(NamedTuple):
    key: bytes | None
    fields: bytes

    @staticmethod
    def of(value: object, key: Key, headers: Headers) -> "Record":
        data = to_bytes(key)
        return Record(data, formats.record_fields(data, to_bytes(value), header_pairs(headers)))

    @property
    def memory(self) -> int:
        """An estimate that includes Python's objects."""
        return len(self.fields) + len(self.key or b"") + 150


class Writer:
    """A producer id, which sends numbered batches to one topic, one at a time."""

    def __init__(self, transport: Transport, topic: str) -> None:
        self._transport = transport
        self._topic = topic
        self._producer: Json | None = None
        self._sequences: dict[int, int] = {}
        self._process = 0
        self._batch_bytes = BATCH_BYTES

    async def register(self) -> Json:
        # After a fork, the node would mistake the batches of two processes with one producer id for each other's retries.
        if self._producer is None or self._process != os.getpid():
            self._producer = await self._transport.call(Request("/producers", b"", {"topic": self._topic}))
            self._sequences = {}
            self._process = os.getpid()
        return self._producer

    async def write(self, records: list[Record]) -> Json:
        """Stores the records, those of each key in order. Returns the last receipt."""
        while True:
            producer = await self.register()
            batches = deque(_batches(records, producer["topic"], self._batch_bytes))

            try:
                while batches:
                    receipt = await self._send(producer, *batches[0])
                    batches.popleft()
                producer["topic"]["partitions"] = receipt.get("partition_count", producer["topic"]["partitions"])
                return receipt
            except BaseException as error:
                # The next sequence number is unknown, so the next attempt registers a new producer id.
                self._producer = None

                code = error.code if isinstance(error, HarkError) else None
                if code == "message_too_large" and len(batches[0][1]) > 1:
                    # The topic's limit was lowered, or the node adds a header to each record.
                    self._batch_bytes = min(self._batch_bytes, producer["topic"]["max_message_bytes"]) // 2
                elif code not in OUTDATED:
                    raise

            records = [record for _, rest in batches for record in rest]
            await self._transport.sleep(0.1)

    async def _send(self, producer: Json, partition: int, records: list[Record]) -> Json:
        sequence = self._sequences.get(partition, 0)
        now = time.time_ns() // 1_000_000
        body = formats.batch([it.fields for it in records], now, producer["producer_id"], producer["epoch"], sequence)

        query = {"partition": partition, "topic_id": producer["topic"]["id"]}
        path = f"/topics/{quote(self._topic, safe='')}/batches"
        request = Request(path, body, query, {"hark-no-redirect": "true"})

        try:
            receipt = await self._transport.call(request)
        except ConflictError as error:
            may_be_stored = error.code == "topic_changed" and request.is_uncertain and producer["topic"].get("mode") == "gossip"
            if not may_be_stored:
                raise
            # A node that has missed the change may have the batch, and recognizes it only under the same producer id.
            request.headers = {}
            receipt = await self._transport.call(request)

        self._sequences[partition] = (sequence + len(records)) % 2**31
        return receipt


def _batches(records: list[Record], topic: Json, batch_bytes: int) -> list[tuple[int, list[Record]]]:
    limit = min(batch_bytes, topic["max_message_bytes"]) - formats.BATCH_HEADER_BYTES
    keyless = random.randrange(topic["partitions"])
    batches: list[tuple[int, list[Record]]] = []
    filling: dict[int, list[Record]] = {}
    room: dict[int, int] = {}

    for record in records:
        partition = keyless if record.key is None else formats.partition_of(record.key, topic["partitions"])
        size = len(record.fields) + formats.RECORD_OVERHEAD_BYTES
        if room.get(partition, 0) < size:
            filling[partition] = []
            room[partition] = limit
            batches.append((partition, filling[partition]))
        filling[partition].append(record)
        room[partition] -= size

    return batches


class AsyncProducer:
    """Sends messages in batches, those of each key in order. After a failure, it sends no more and raises that error.

    A background task sends the messages that have gathered during its previous request.
    """

    def __init__(self, transport: Transport, topic: str) -> None:
        self._transport = transport
        self._writer = Writer(transport, topic)
        # Guards the fields below, and is never held across an await.
        self._lock = threading.Lock()
        self._queued: list[Record] = []
        self._bytes = 0
        self._accepted = 0
        self._confirmed = 0
        self._failure: Exception | None = None
        self._sender: Task | None = None
        # Set and replaced after each write.
        self._progress = transport.runtime.Event()

    async def send(self, value: object, *, key: Key = None, headers: Headers = None) -> None:
        """Queues a message. Waits only while the buffer is full."""
        record = Record.of(value, key, headers)
        while True:
            with self._lock:
                self._check()
                if self._bytes < BUFFER_BYTES:
                    self._queued.append(record)
                    self._bytes += record.memory
                    self._accepted += 1
                    if self._sender is None:
                        self._sender = self._transport.runtime.Task(self._drain())
                    return
                progress = self._progress

            await progress.wait(None)

    async def flush(self) -> None:
        """Waits until the queued messages are on disk."""
        await self._flush(None)

    async def _flush(self, deadline: float | None) -> None:
        target = self._accepted
        while True:
            with self._lock:
                if self._confirmed >= target:
                    return
                self._check()
                progress = self._progress

            timeout = None if deadline is None else max(0, deadline - time.monotonic())
            if not await progress.wait(timeout):
                raise UnavailableError("unreachable", "the nodes did not confirm the messages in time")

    async def __aenter__(self) -> "AsyncProducer":  # noqa: PYI034 - Self needs Python 3.11
        return self

    async def __aexit__(self, kind: object, cause: BaseException | None, traceback: object) -> None:
        """Flushes. If the block raised `cause`, a flush error does not replace it. After an interruption, the wait is limited."""
        is_interrupted = cause is not None and not isinstance(cause, Exception | SystemExit)
        try:
            await self._flush(time.monotonic() + self._transport.timeout if is_interrupted else None)
        except Exception as error:
            if cause is None:
                raise
            if error is not cause:
                log.warning("%d messages are unconfirmed: %s", self._accepted - self._confirmed, error)
        finally:
            with self._lock:
                self._failure = self._failure or InvalidError("producer_closed", "the producer is closed")
                self._queued = []
                if self._sender:
                    self._sender.cancel()
                self._progress.set()

    def _check(self) -> None:
        if self._failure:
            raise self._failure

    async def _drain(self) -> None:
        while True:
            with self._lock:
                records = self._queued
                self._queued = []
                if not records or self._failure:
                    self._sender = None
                    return

            failure = None
            try:
                await self._writer.write(records)
            except Exception as error:  # noqa: BLE001 - raised by the next send or flush
                failure = error

            with self._lock:
                self._failure = self._failure or failure
                if not failure:
                    self._confirmed += len(records)
                self._bytes -= sum(it.memory for it in records)
                self._progress.set()
                self._progress = self._transport.runtime.Event()


class Producer:
    """Sends messages in batches, those of each key in order. After a failure, it sends no more and raises that error."""

    def __init__(self, producer: AsyncProducer) -> None:
        self._producer = producer

    def send(self, value: object, *, key: Key = None, headers: Headers = None) -> None:
        """Queues a message. Waits only while the buffer is full."""
        run(self._producer.send(value, key=key, headers=headers))

    def flush(self) -> None:
        """Waits until the queued messages are on disk."""
        run(self._producer.flush())

    def __enter__(self) -> "Producer":  # noqa: PYI034 - Self needs Python 3.11
        return self

    def __exit__(self, kind: object, cause: BaseException | None, traceback: object) -> None:
        run(self._producer.__aexit__(kind, cause, traceback))


class TransactionBuilder:
    """Messages and at most one input, which take effect together when the `with` block ends without an exception."""

    def __init__(self, transport: Transport, id: str | None) -> None:
        # One receipt for each message, available after the `with` block.
        self.receipts: list[Receipt] = []
        self._transport = transport
        self._fields: Json = {"id": uuid.uuid4().hex if id is None else id, "messages": []}
        self._input: Message | None = None

    def publish(self, topic: str, value: object, *, key: Key = None, headers: Headers = None) -> None:
        self._fields["messages"].append(to_json(topic, value, key, headers))

    def ack(self, job: Job) -> None:
        """Acknowledges the job that the handler of `work` has received."""
        if not isinstance(job, Job):
            raise InvalidError("invalid_request", "only a job of `work` can be acknowledged; in `consume`, use `commit`")
        self._finish(job, ack=job._lease)

    def commit(self, message: Message) -> None:
        """Commits the message that the handler of `consume` has received."""
        page = message._page
        if page is None or page.committed is None:
            raise InvalidError("invalid_request", "only a message of `consume` with a single topic can be committed")
        self._finish(message, commit={"group": page.group, "from": page.committed, "cursor": message.cursor})

    def _finish(self, message: Message, **fields: Json) -> None:
        if self._input:
            raise InvalidError("invalid_request", "a transaction has at most one input")
        self._input = message
        self._fields |= fields

    async def _run(self) -> None:
        if not (self._fields["messages"] or self._input):
            return

        page = self._input._page if self._input else None
        try:
            answer = await self._transport.call(Request("/transactions", self._fields))
        except BaseException as error:
            is_refusal = isinstance(error, InvalidError | AuthError | NotFoundError) or getattr(error, "code", "") == "id_reused"
            if page and not is_refusal:
                # The group's position is unknown, so a commit by this member could skip or repeat this input.
                page.is_lost = True
            raise

        self.receipts = [Receipt._parse(it | {"duplicate": answer.get("duplicate", False)}) for it in answer["receipts"]]
        if page and self._input:
            page.committed = self._fields["commit"]["cursor"]
            page.done = self._input._index + 1
        elif isinstance(self._input, Job):
            self._input._is_acknowledged = True


class AsyncTransaction(TransactionBuilder):
    async def __aenter__(self) -> "AsyncTransaction":  # noqa: PYI034 - Self needs Python 3.11
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is None:
            await self._run()


class Transaction(TransactionBuilder):
    def __enter__(self) -> "Transaction":  # noqa: PYI034 - Self needs Python 3.11
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is None:
            run(self._run())
