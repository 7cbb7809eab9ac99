"""The messages that a producer has accepted in one process, until each is stored or reported as lost."""

import asyncio
import math
import os
import threading
import time
from weakref import WeakValueDictionary

from ._errors import HarkError, UnavailableError, is_interruption
from ._runtime import Event, Task, log
from ._transport import Transport, time_limit
from ._writer import Record, Writer

# A producer's `send` waits while this many bytes are unconfirmed.
BUFFER_BYTES = 8 << 20
# The memory of a record beyond its fields.
RECORD_MEMORY_BYTES = 150

_outboxes: WeakValueDictionary[int, Outbox] = WeakValueDictionary()


class Outbox:
    """A background task sends the messages that have gathered during its previous request."""

    def __init__(self, transport: Transport, topic: str) -> None:
        self.process = os.getpid()
        self.writer = Writer(transport, topic, self._note_refusal)
        self.transport = transport
        self._runtime = transport.runtime
        self._topic = topic

        # Guards the fields below. Nothing waits while it is held, because it may date from before gevent's patches.
        self._lock = threading.Lock()
        self._queued: list[Record] = []
        self._queued_bytes = 0
        self._sending_bytes = 0
        self._accepted = 0
        # The number of leading messages that are stored or lost.
        self._settled = 0
        # The runtime's scope in which the sender runs, or None if it has ended.
        self._sender_scope: object = None
        self._sender: Task | None = None
        self._waiters: list[Event] = []
        # The latest loss, and the number of all losses and of those that `flush` has reported.
        self._loss: Exception | None = None
        self._losses = 0
        self._reported_losses = 0
        # A failure of the whole queue, which the next `send` raises.
        self._failure: Exception | None = None
        _outboxes[id(self)] = self

    def try_add(self, record: Record) -> bool:
        """Queues a record, unless the buffer is full."""
        scope = self._runtime.scope()
        with self._lock:
            if failure := self._failure:
                self._failure = None
                raise failure
            if self._queued_bytes + self._sending_bytes >= BUFFER_BYTES:
                return False

            self._queued.append(record)
            self._queued_bytes += len(record[1]) + RECORD_MEMORY_BYTES
            self._accepted += 1
            has_sender = self._sender_scope is scope

        if not has_sender:
            self._start_sender()
        return True

    async def add(self, record: Record) -> None:
        while True:
            settled = self._settled
            if self.try_add(record):
                return
            await self._until_settled(settled + 1, math.inf)

    async def flush(self, timeout: float = math.inf) -> None:
        """Waits for the accepted messages. Raises an error if any was lost since the previous flush."""
        reported = self._reported_losses
        await self._until_settled(self._accepted, time.monotonic() + timeout)

        with self._lock:
            self._reported_losses = self._losses
            self._failure = None
            if self._loss and self._losses > reported:
                raise self._loss

    async def finish(self, cause: BaseException | None) -> None:
        """Flushes. If a block raised `cause`, a flush error does not replace it. After an interruption, the wait is limited."""
        try:
            await self.flush(self.transport.timeout if is_interruption(cause) else math.inf)
        except Exception:
            if cause is None:
                raise
            self._abandon()

    def _abandon(self) -> None:
        """Gives up the messages that have not been sent yet, so that they do not delay the exit."""
        with self._lock:
            self._failure = None
            count = len(self._queued)
            self._queued = []
            self._queued_bytes = 0
            self._accepted -= count
        if count:
            log.error("%d messages for %s were not sent, because their producer was interrupted", count, self._topic)

    @property
    def unsettled(self) -> int:
        return self._accepted - self._settled

    def report_unsettled(self) -> None:
        if self.process == os.getpid() and self.unsettled > 0:
            log.error("%d messages for %s are unconfirmed at the exit; flush their producer earlier", self.unsettled, self._topic)
            self._settled = self._accepted

    async def _until_settled(self, count: int, deadline: float) -> None:
        while True:
            progress = self._runtime.Event()
            with self._lock:
                if self._settled >= min(count, self._accepted):
                    return
                self._waiters.append(progress)

            self._start_sender()
            if not await progress.wait(None if deadline == math.inf else max(0, deadline - time.monotonic())):
                raise UnavailableError("unreachable", "the nodes did not confirm the messages in time")

    def _start_sender(self) -> None:
        """Starts the sender if it has ended, or was left behind in an event loop that no longer runs."""
        scope = self._runtime.scope()
        with self._lock:
            if self._sender_scope is scope:
                return
            self._sender_scope = scope

        try:
            sender = self._runtime.Task(self._send_until_empty(scope), delays_exit=True)
        except RuntimeError:
            # No thread could be started, so let the next call try again.
            self._sender_scope = None
            raise
        self._sender = sender
        sender.if_cancelled(lambda: self._replace_sender(sender, scope))

    def _replace_sender(self, cancelled: Task, scope: object) -> None:
        if self._sender is cancelled and self._sender_scope is scope:
            self._sender_scope = None
            self._start_sender()

    async def _send_until_empty(self, scope: object) -> None:
        try:
            await self._drain(scope)
        except asyncio.CancelledError:
            # `asyncio.run` is ending, and waits for this task.
            with time_limit(self.transport.timeout):
                await self._drain(scope)
            raise

    async def _drain(self, scope: object) -> None:
        while True:
            with self._lock:
                if self._sender_scope is not scope:
                    return
                if self._settled >= self._accepted:
                    self._sender_scope = None
                    return
                self.writer.add(self._queued)
                self._queued = []
                self._sending_bytes += self._queued_bytes
                self._queued_bytes = 0
                target = self._accepted

            try:
                await self.writer.write()
            except Exception as error:  # noqa: BLE001 - raised by the next send and flush
                self._fail(error)

            with self._lock:
                self._settled = max(self._settled, target)
                self._sending_bytes = 0
                waiters = self._waiters
                self._waiters = []
            for it in waiters:
                it.set()

    def _fail(self, error: Exception) -> None:
        """Drops the later messages too, because sending them would leave a hole in the order."""
        with self._lock:
            count = self.writer.abandon() + len(self._queued)
            self._queued = []
            self._queued_bytes = 0
            self._settled = self._accepted
            self._failure = error
            self._loss = error
            self._losses += 1
        log.error("%d messages for %s are unconfirmed, and will not be sent again: %s", count, self._topic, error)

    def _note_refusal(self, error: HarkError) -> None:
        with self._lock:
            self._loss = error
            self._losses += 1
        log.error("a message for %s was refused: %s", self._topic, error)

    def __del__(self) -> None:
        self.report_unsettled()


def outboxes() -> list[Outbox]:
    """Returns those of this process, also if the application has dropped their producers."""
    return [it for reference in _outboxes.valuerefs() if (it := reference()) and it.process == os.getpid()]
