"""The two clients. `AsyncHark` defines and describes the methods, and `Hark` runs the same coroutines without an event loop."""

import functools
import uuid
from collections.abc import Awaitable, Callable, Sequence
from typing import Concatenate, ParamSpec, TypeVar

from ._errors import InvalidError, Reject, UnavailableError
from ._groups import Member
from ._keys import last, publish_if
from ._messages import Gap, Headers, Job, Key, Message, Receipt, to_json
from ._publishing import AsyncProducer, AsyncTransaction, Producer, Transaction
from ._queues import Worker
from ._reading import AsyncSubscription, Subscription
from ._runtime import AsyncRuntime, BlockingRuntime, Runtime, log, run
from ._transport import Authority, Login, Request, Transport, locate, milliseconds, time_limit

P = ParamSpec("P")
R = TypeVar("R")
T = TypeVar("T")


class Client:
    _runtime_class: type[Runtime]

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
        """Creates a client of one cluster, which connects when needed.

        `servers` defaults to HARK_SERVER, or else localhost:7070. `token` may be a function, which is called again before a
        JWT expires and when a node refuses the token. `ca` is a file of trusted certificates, or an `ssl.SSLContext`. A node
        that takes longer than `timeout` seconds counts as hung, and a request is retried for `retry_for` seconds.
        """
        urls, options = locate(servers, ca)
        self._transport = Transport(self._runtime_class(options), urls, Login(token, user, password), timeout, retry_for)

    def stop(self) -> None:
        """Ends all subscriptions, consumers and workers once their handlers have returned. A signal handler may call it."""
        self._transport.is_stopping = True


class AsyncHark(Client):
    """The client for one event loop. Handlers and the token function may be coroutine functions, and must not block the loop.

    Cancelling `consume`, `work` or `respond` cancels the handlers, and cleans up as `stop` does.
    """

    _runtime_class = AsyncRuntime

    async def publish(
        self: Client,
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
        fields = to_json(topic, value, key, headers)
        fields |= {"id": uuid.uuid4().hex if id is None else id, "delay_ms": milliseconds(delay)}
        return Receipt._parse(await self._transport.call(Request("/publish", fields)))

    async def publish_if(
        self: Client,
        topic: str,
        *values: object,
        key: str | bytes,
        version: str | None,
        headers: Headers = None,
        id: str | None = None,
    ) -> Receipt:
        """Publishes all values if the key's newest message has `version`, or with None if the key has no value.

        Otherwise it publishes none, and raises ConflictError. Returns the receipt of the last value.
        """
        return await publish_if(self._transport, topic, values, key, version, headers, id)

    def producer(self: Client, topic: str) -> AsyncProducer:
        """Returns a producer for many messages. Use it as a context manager."""
        return AsyncProducer(self._transport, topic)

    def transaction(self, id: str | None = None) -> AsyncTransaction:
        """Returns a transaction for an `async with` block."""
        return AsyncTransaction(self._transport, id)

    def subscribe(
        self: Client,
        topics: str | Sequence[str],
        *,
        start: str | int = "latest",
        key: str | None = None,
        key_prefix: str | None = None,
        cursor: str | None = None,
        timeout: float | None = None,
        on_gap: Callable[[Gap], object] | None = None,
    ) -> AsyncSubscription:
        """Returns the messages after `cursor`, or else from `start`: "latest", "earliest", "last:N", "last-per-key" or a time.

        The position is fixed when this returns, or with asyncio once the result is awaited, entered or iterated. Iterating
        raises TimedOutError after `timeout` seconds without a message. Without `on_gap`, gaps are logged.
        """
        position = {"from": str(start)} if cursor is None else {"cursor": cursor}
        return AsyncSubscription(self._transport, topics, position, {"key": key, "key_prefix": key_prefix}, timeout, on_gap)

    async def last(self: Client, topic: str, *, key: Key = None, require_current: bool = False) -> Message | None:
        """Returns the newest message of the topic, or of a key. Returns None also if that is a tombstone.

        If the node cannot rule out a newer message, this logs a warning. With `require_current`, it retries instead.
        """
        return await last(self._transport, topic, key, require_current)

    async def consume(
        self: Client,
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
        settings = {"from": str(start), "session_timeout_ms": milliseconds(session_timeout)}
        await Member(self._transport, topics, group, settings, self._transport.runtime.handler(handler), on_gap).run()

    async def work(
        self: Client,
        topic: str,
        queue: str,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        lease: float | None = None,
        on_gap: Callable[[Gap], object] | None = None,
    ) -> None:
        """Handles jobs until `stop`, and renews their leases. A job is done if the handler returns, and retried if it raises.

        With a `concurrency` above 1, each job runs in its own thread or task.
        """
        take = {"topic": topic, "group": queue, "lease_ms": milliseconds(lease)}
        await Worker(self._transport, take, self._transport.runtime.handler(handler), concurrency, on_gap).run()

    async def request(self: Client, topic: str, value: object, *, headers: Headers = None, timeout: float = 30) -> Message:
        """Sends a request to the programs that `respond` on the topic, and returns the reply, all within `timeout` seconds."""
        key = uuid.uuid4().hex
        with time_limit(timeout):
            # Subscribe before publishing, so that a fast reply is not missed.
            replies = await AsyncHark.subscribe(self, f"{topic}.replies", key=key, timeout=timeout)
            await AsyncHark.publish(self, topic, value, key=key, headers=headers)
            reply = await anext(replies, None)

        if reply is None:
            raise UnavailableError("stopped", "the client was stopped before the reply")
        if "rejected" in reply.headers:
            raise InvalidError("rejected", reply.text)
        return reply

    async def respond(self: Client, topic: str, handler: Callable[[Job], object], *, concurrency: int = 1) -> None:
        """Works on the topic's requests until `stop`, and replies with the handler's result. `Reject` reaches the caller.

        So does the error of a result that cannot be published.
        """
        handle = self._transport.runtime.handler(handler)

        async def reply(job: Job) -> None:
            send = functools.partial(AsyncHark.publish, self, f"{topic}.replies", key=job.key)
            rejected = {"rejected": "true"}
            try:
                value = await handle(job)
                headers = None
            except Reject as error:
                value = str(error)
                headers = rejected

            try:
                await send(value, headers=headers)
            except (InvalidError, TypeError, ValueError, RecursionError) as error:
                # Another attempt would repeat the handler's effects, and fail in the same way.
                log.warning("the reply to %s/%d@%d cannot be published: %s", topic, job.partition, job.offset, error)
                await send(f"the reply cannot be published: {error}", headers=rejected)

        await Worker(self._transport, {"topic": topic, "group": f"{topic}.responders"}, reply, concurrency, None).run()

    async def close(self: Client) -> None:
        """Closes the connections."""
        self.stop()
        await self._transport.runtime.close()

    async def __aenter__(self) -> "AsyncHark":  # noqa: PYI034 - Self needs Python 3.11
        return self

    async def __aexit__(self, *error: object) -> None:
        await self.close()


def _blocking(method: Callable[Concatenate[Client, P], R], finish: Callable[[R], T]) -> Callable[Concatenate[Client, P], T]:
    """Derives a method of `Hark`, with the parameters and the description of the original."""

    @functools.wraps(method)
    def derived(client: Client, /, *arguments: P.args, **options: P.kwargs) -> T:
        return finish(method(client, *arguments, **options))

    return derived


class Hark(Client):
    """The client for blocking code. Threads can share it, and it has threads for its background work."""

    _runtime_class = BlockingRuntime

    publish = _blocking(AsyncHark.publish, run)
    publish_if = _blocking(AsyncHark.publish_if, run)
    producer = _blocking(AsyncHark.producer, Producer)
    subscribe = _blocking(AsyncHark.subscribe, Subscription)
    last = _blocking(AsyncHark.last, run)
    consume = _blocking(AsyncHark.consume, run)
    work = _blocking(AsyncHark.work, run)
    request = _blocking(AsyncHark.request, run)
    respond = _blocking(AsyncHark.respond, run)
    close = _blocking(AsyncHark.close, run)

    def transaction(self, id: str | None = None) -> Transaction:
        """Returns a transaction for a `with` block."""
        return Transaction(self._transport, id)

    def __enter__(self) -> "Hark":  # noqa: PYI034 - Self needs Python 3.11
        return self

    def __exit__(self, *error: object) -> None:
        self.close()
