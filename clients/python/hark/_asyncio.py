"""The client for asyncio. Its methods are described at their twins in `_blocking`."""

import asyncio
import inspect
from collections.abc import Awaitable, Callable, Coroutine, Generator, Sequence
from typing import Any

import httpx

from ._groups import Member
from ._messages import Gap, Headers, Job, Key, Message, Receipt
from ._publishing import Buffer, Publisher, Record, TransactionBuilder
from ._queues import Worker
from ._reading import Reader, last
from ._transport import Authority, Json, Login, Transport, locate


class AsyncHark:
    """`Hark` for one event loop. Handlers and the token function may be coroutine functions, and must not block the loop."""

    def __init__(
        self,
        servers: str | Sequence[str] | None = None,
        *,
        token: str | Callable[[], str | Awaitable[str]] | None = None,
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

    async def publish(
        self,
        topic: str,
        value: object,
        *,
        key: Key = None,
        headers: Headers = None,
        id: str | None = None,
        delay: float | None = None,
    ) -> Receipt:
        """Publishes bytes, text, or another value as JSON, and returns when it is on disk."""
        return await self._publisher.publish(topic, value, key, headers, id, delay)

    def producer(self, topic: str) -> "AsyncProducer":
        """Returns a producer for many messages. Use it in an `async with` block."""
        return AsyncProducer(Buffer(self._transport, topic))

    def transaction(self, id: str | None = None) -> "AsyncTransaction":
        """Returns a transaction for an `async with` block."""
        return AsyncTransaction(self._transport, id)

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
    ) -> "AsyncSubscription":
        """Returns a subscription whose position is fixed once it is awaited, entered or iterated."""
        filters = {"key": key, "key_prefix": key_prefix}
        reader = Reader(self._transport, topics, start=start, cursor=cursor, filters=filters, timeout=timeout, on_gap=on_gap)
        return AsyncSubscription(reader)

    async def last(self, topic: str, *, key: str | None = None) -> Message | None:
        """Returns the newest message of the topic, or of a key."""
        return await last(self._transport, topic, key)

    async def consume(
        self,
        topics: str | Sequence[str],
        group: str,
        handler: Callable[[Message], object],
        *,
        start: str | int = "earliest",
        session_timeout: float = 10,
        on_gap: Callable[[Gap], object] | None = None,
    ) -> None:
        """Handles this member's share of the messages. Cancelling it commits the handled ones, and leaves the group."""
        await Member(self._transport, topics, group, handler, start=start, session_timeout=session_timeout, on_gap=on_gap).run()

    async def work(
        self,
        topic: str,
        queue: str,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        lease: float | None = None,
        on_gap: Callable[[Gap], object] | None = None,
    ) -> None:
        """Handles jobs. Cancelling it cancels the handlers, and gives their jobs back without using an attempt."""
        await Worker(self._transport, topic, queue, handler, concurrency=concurrency, lease=lease, on_gap=on_gap).run()

    def stop(self) -> None:
        """Ends all subscriptions, consumers and workers once their handlers have returned."""
        self._transport.is_stopping = True

    async def close(self) -> None:
        """Closes the connections."""
        self.stop()
        await self._runtime.http.aclose()

    async def __aenter__(self) -> "AsyncHark":  # noqa: PYI034 - Self needs Python 3.11
        return self

    async def __aexit__(self, *error: object) -> None:
        await self.close()


class AsyncSubscription:
    """An asynchronous iterator of messages. Cancelling a wait loses none."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader

    @property
    def cursor(self) -> str | None:
        """The position after the messages received so far."""
        return self._reader.cursor

    def __await__(self) -> Generator[Any, None, "AsyncSubscription"]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> "AsyncSubscription":  # noqa: PYI034 - Self needs Python 3.11
        await self._reader.open()
        return self

    async def __aexit__(self, *error: object) -> None:
        pass

    def __aiter__(self) -> "AsyncSubscription":
        return self

    async def __anext__(self) -> Message:
        if (message := await self._reader.receive()) is None:
            raise StopAsyncIteration
        return message


class AsyncProducer:
    """Sends messages in batches, those of each key in order. After a failure, it sends no more and raises that error."""

    def __init__(self, buffer: Buffer) -> None:
        self._buffer = buffer

    async def send(self, value: object, *, key: Key = None, headers: Headers = None) -> None:
        """Queues a message. Waits only while the buffer is full."""
        await self._buffer.send(Record.of(value, key, headers))

    async def flush(self) -> None:
        """Waits until the queued messages are on disk."""
        await self._buffer.flush()

    async def __aenter__(self) -> "AsyncProducer":  # noqa: PYI034 - Self needs Python 3.11
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        await self._buffer.close(error)


class AsyncTransaction(TransactionBuilder):
    async def __aenter__(self) -> "AsyncTransaction":  # noqa: PYI034 - Self needs Python 3.11
        return self

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is None:
            await self._run()


class _Runtime:
    def __init__(self, options: Json) -> None:
        self.http = httpx.AsyncClient(**options)

    async def send(self, request: httpx.Request) -> httpx.Response:
        return await self.http.send(request)

    async def call(self, function: Callable[..., Any], *arguments: object) -> Any:
        result = function(*arguments)
        return await result if inspect.isawaitable(result) else result

    def event(self) -> "_Event":
        return _Event()

    def spawn(self, work: Coroutine[Any, Any, None]) -> "_Task":
        return _Task(work)


class _Event:
    def __init__(self) -> None:
        self._future: asyncio.Future[None] | None = None
        self._is_set = False

    def set(self) -> None:
        self._is_set = True
        if self._future and not self._future.done():
            self._future.set_result(None)

    def is_set(self) -> bool:
        return self._is_set

    async def wait(self, seconds: float | None) -> bool:
        if not self._is_set:
            self._future = self._future or asyncio.get_running_loop().create_future()
            # Before Python 3.12, `wait_for` can swallow a cancellation.
            await asyncio.wait([self._future], timeout=seconds)
        return self._is_set


class _Task:
    def __init__(self, work: Coroutine[Any, Any, None]) -> None:
        self._task = asyncio.create_task(work)

    def cancel(self) -> None:
        self._task.cancel()

    async def join(self) -> None:
        await asyncio.wait([self._task])
        if not self._task.cancelled():
            self._task.result()
