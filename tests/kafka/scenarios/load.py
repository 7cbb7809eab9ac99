"""Messages for the scenarios, and a producer that sends them steadily."""

import itertools
import threading
import time
from collections import Counter
from collections.abc import Iterable

from tests.harktest.kafka_drivers import Job, Message, Position
from tests.harktest.waiting import eventually, expect, expect_none

# Enough for the partitioner of each client to use each of six partitions.
KEYS = 24


def messages(prefix: str, count: int, padding: int = 0) -> list[Message]:
    """Returns messages with distinct values, and with ascending times that lie in the past."""
    first = int(time.time() * 1000) - 10 * count
    return [Message(first + 10 * n, f"key{n % KEYS}", f"{prefix}-{n}{'.' * padding}") for n in range(count)]


def values_of(sent: Iterable[Message]) -> list[str]:
    return [message.value for message in sent]


def repeated[T](values: Iterable[T]) -> list[T]:
    return [value for value, count in Counter(values).items() if count > 1]


class Load:
    """Sends a burst with one message for each key, at most once a second. It slows down with the machine."""

    def __init__(self, producer: Job, name: str) -> None:
        self.producer = producer
        self.sent: list[Message] = []
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._send, args=[name], daemon=True)
        self._thread.start()

    def _send(self, name: str) -> None:
        for number in itertools.count():
            burst = messages(f"{name}-{number}", KEYS)
            self.producer.send(burst)
            self.sent += burst
            started = time.monotonic()
            while self._unacknowledged() > KEYS and not self._stopping.wait(0.2):
                pass
            if self._stopping.wait(1 + min(time.monotonic() - started, 3)):
                return

    def _unacknowledged(self) -> int:
        return 0 if self.producer.error else len(self.sent) - len(self.producer.receipts())

    def advance(self) -> list[str]:
        """Waits until a further burst and all earlier ones are acknowledged. Returns their values."""
        count = len(self.sent) + KEYS
        what = f"messages of {self.producer.description} are not acknowledged"

        def check() -> list[str]:
            values = values_of(self.sent[:count])
            expect_none(set(values).difference(self.producer.receipts()), what)
            expect(len(values), count, "messages sent")
            return values

        return eventually(check)

    def stop(self) -> dict[str, Position]:
        self._stopping.set()
        self._thread.join()
        receipts = self.producer.stop().receipts()
        expect_none(set(values_of(self.sent)).difference(receipts), "messages were never acknowledged")
        return receipts
