"""The client for blocking code, with threads for its background work."""

import inspect
import os
import threading
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, TypeVar

import httpx

from ._groups import Member
from ._messages import Gap, Headers, Job, Key, Message, Receipt
from ._publishing import Buffer, Publisher, Record, TransactionBuilder
from ._queues import Worker
from ._reading import Reader, last
from ._transport import Authority, Json, Login, Transport, locate

T = TypeVar("T")


class Hark:
    """A client of one cluster. It connects when needed, and threads can share it.

    `servers` defaults to HARK_SERVER, or else localhost:7070. `token` may be a function, which is called again before a
    JWT expires and when a node refuses the token. `ca` is a file of trusted certificates, or an `ssl.SSLContext`. A node
    that takes longer than `timeout` seconds counts as hung, and a request is retried for `retry_for` seconds.
    """

    def __init__(
        self,
        servers: str | Sequence[str] | None = None,
        *,
        token: str | Callable[[], str] | None = None,
        user: str | None = None,
        password: str | None = None,
        ca: Authority | None = None,
        timeout: float = 10,
        retry_for: float = 60,
    ) -> None:
        urls, options = locate(servers, ca)
        self._runtime = _Runtime(options)
        self._transport = Transport(self._runtime, urls, Login(token, user, password), timeout, retry_for)
        self._publisher = Publisher(self._transport)

    def publish(
        self,
        topic: str,
        value: object,
        *,
        key: Key = None,
        headers: Headers = None,
        id: str | None = None,
        delay: float | None = None,
    ) -> Receipt:
        """Publishes bytes, text, or another value as JSON, and returns when it is on disk. None deletes the key.

        Retries store it once. With an `id`, so do further calls within five minutes. `delay` is in seconds.
        """
        return _run(self._publisher.publish(topic, value, key, headers, id, delay))

    def producer(self, topic: str) -> "Producer":
        """Returns a producer for many messages. Use it in a `with` block."""
        return Producer(Buffer(self._transport, topic))

    def transaction(self, id: str | None = None) -> "Transaction":
        """Returns a transaction for a `with` block."""
        return Transaction(self._transport, id)

    def subscribe(
        self,
        topics: str | Sequence[str],
        *,
        start: str | int = "latest",
        key: str | None = None,
        key_prefix: str | None = None,
        cursor: str | None = None,
        timeout: float | None = None,
        on_gap: Callable[[Gap], object] | None = None,
    ) -> "Subscription":
        """Returns the messages after `cursor`, or else from `start`. The position is fixed when this returns.

        Iterating raises TimedOutError after `timeout` seconds without a message. Without `on_gap`, gaps are logged.
        """
        filters = {"key": key, "key_prefix": key_prefix}
        reader = Reader(self._transport, topics, start=start, cursor=cursor, filters=filters, timeout=timeout, on_gap=on_gap)
        _run(reader.open())
        return Subscription(reader)

    def last(self, topic: str, *, key: str | None = None) -> Message | None:
        """Returns the newest message of the topic, or of a key."""
        return _run(last(self._transport, topic, key))

    def consume(
        self,
        topics: str | Sequence[str],
        group: str,
        handler: Callable[[Message], object],
        *,
        start: str | int = "earliest",
        session_timeout: float = 10,
        on_gap: Callable[[Gap], object] | None = None,
    ) -> None:
        """Handles this member's share of the messages until `stop`, and commits each after the handler has returned.

        An exception of the handler ends the call, and the group delivers that message again.
        """
        handler = _blocking(handler)
        _run(Member(self._transport, topics, group, handler, start=start, session_timeout=session_timeout, on_gap=on_gap).run())

    def work(
        self,
        topic: str,
        queue: str,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        lease: float | None = None,
        on_gap: Callable[[Gap], object] | None = None,
    ) -> None:
        """Handles jobs until `stop`, and renews their leases. A job is done if the handler returns, and retried if it raises.

        With a `concurrency` above 1, each job runs in a thread.
        """
        _run(Worker(self._transport, topic, queue, _blocking(handler), concurrency=concurrency, lease=lease, on_gap=on_gap).run())

    def stop(self) -> None:
        """Ends all subscriptions, consumers and workers once their handlers have returned. A signal handler may call it."""
        self._transport.is_stopping = True

    def close(self) -> None:
        """Closes the connections."""
        self.stop()
        self._runtime.http.close()

    def __enter__(self) -> "Hark":  # noqa: PYI034 - Self needs Python 3.11
        return self

    def __exit__(self, *error: object) -> None:
        self.close()


class Subscription:
    """An iterator of messages, which continues through failures of nodes. It needs no closing."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader

    @property
    def cursor(self) -> str | None:
        """The position after the messages received so far."""
        return self._reader.cursor

    def __iter__(self) -> "Subscription":
        return self

    def __next__(self) -> Message:
        if (message := _run(self._reader.receive())) is None:
            raise StopIteration
        return message


class Producer:
    """Sends messages in batches, those of each key in order. After a failure, it sends no more and raises that error."""

    def __init__(self, buffer: Buffer) -> None:
        self._buffer = buffer

    def send(self, value: object, *, key: Key = None, headers: Headers = None) -> None:
        """Queues a message. Waits only while the buffer is full."""
        _run(self._buffer.send(Record.of(value, key, headers)))

    def flush(self) -> None:
        """Waits until the queued messages are on disk."""
        _run(self._buffer.flush())

    def __enter__(self) -> "Producer":  # noqa: PYI034 - Self needs Python 3.11
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        _run(self._buffer.close(error))


class Transaction(TransactionBuilder):
    def __enter__(self) -> "Transaction":  # noqa: PYI034 - Self needs Python 3.11
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is None:
            _run(self._run())


def _run(work: Coroutine[Any, Any, T]) -> T:
    try:
        work.send(None)
    except StopIteration as end:
        result: T = end.value
        return result
    raise AssertionError("the blocking runtime never suspends")


def _blocking(function: Callable[[T], object]) -> Callable[[T], object]:
    if not callable(function) or inspect.iscoroutinefunction(function):
        raise TypeError("the handler must be a plain function; for `async def`, use AsyncHark")
    return function


class _Runtime:
    def __init__(self, options: Json) -> None:
        self.http = httpx.Client(**options)
        self._options = options
        self._process = os.getpid()

    async def send(self, request: httpx.Request) -> httpx.Response:
        if self._process != os.getpid():
            # A forked process must not use its parent's connections.
            self.http, self._process = httpx.Client(**self._options), os.getpid()
        return self.http.send(request)

    async def call(self, function: Callable[..., Any], *arguments: object) -> Any:
        result = function(*arguments)
        if inspect.iscoroutine(result):
            result.close()
            raise TypeError(f"{function!r} returned a coroutine, which needs AsyncHark")
        return result

    def event(self) -> "_Event":
        return _Event()

    def spawn(self, work: Coroutine[Any, Any, None]) -> "_Task":
        return _Task(work)


class _Event:
    def __init__(self) -> None:
        self._event = threading.Event()

    def set(self) -> None:
        self._event.set()

    def is_set(self) -> bool:
        return self._event.is_set()

    async def wait(self, seconds: float | None) -> bool:
        return self._event.wait(seconds)


class _Task:
    def __init__(self, work: Coroutine[Any, Any, None]) -> None:
        self._error: BaseException | None = None
        self._thread = threading.Thread(target=self._main, args=[work], name="hark", daemon=True)
        self._thread.start()

    def _main(self, work: Coroutine[Any, Any, None]) -> None:
        try:
            _run(work)
        except BaseException as error:  # noqa: BLE001 - raised again by join
            self._error = error

    def cancel(self) -> None:
        pass

    async def join(self) -> None:
        self._thread.join()
        if self._error:
            raise self._error
