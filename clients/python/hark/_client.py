"""The two clients. `AsyncHark` defines and describes the methods, and `Hark` runs the same coroutines without an event loop."""

import functools
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import Concatenate, Literal, Self

from . import _replies as replies
from ._errors import HarkError, InvalidError, is_interruption
from ._groups import Member
from ._handlers import Intake
from ._keys import last, publish_if
from ._lifecycle import Lifecycle, StopEvent
from ._login import Login
from ._messages import Gap, Job, Message, Receipt
from ._outbox import outboxes
from ._producer import AsyncProducer, Producer
from ._publishing import Publisher, new_id
from ._queues import Worker, WorkerOptions
from ._reading import AsyncSubscription, Subscription, SubscriptionOptions, Until, stops_at_end
from ._runtime import AsyncRuntime, BlockingRuntime, Runtime, run
from ._servers import Authority, locate
from ._topics import create_topic, creation
from ._transactions import AsyncTransaction, Transaction
from ._transport import Json, Transport, TransportOptions, milliseconds, time_limit
from ._values import Headers, Key, Serializer, key_fields, message_fields, serialize, to_json_text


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
        proxy: str | bool = True,
        serializer: Serializer = to_json_text,
        on_disconnect: Callable[[HarkError], object] | None = None,
        on_reconnect: Callable[[], object] | None = None,
    ) -> None:
        """Creates a client of one cluster, which connects when needed.

        `servers` defaults to HARK_SERVER, or else localhost:7070. `token` may be a function, which is called again before a
        JWT expires and when a node refuses the token. `ca` is a file of trusted certificates, or an `ssl.SSLContext`. A node
        that takes longer than `timeout` seconds counts as hung, and a request is retried for `retry_for` seconds.

        `proxy` is a URL, or False to ignore variables such as HTTPS_PROXY. `serializer` encodes the values that are neither
        text nor bytes. `on_disconnect` is called when no node can be reached, and `on_reconnect` when one responds again.
        """
        options = TransportOptions(timeout, retry_for, on_disconnect, on_reconnect)
        self._transport = Transport(self._runtime_class(), locate(servers, ca, proxy), Login(token, user, password), options)
        self._publisher = Publisher(self._transport)
        self._lifecycle = Lifecycle()
        self._serializer = serializer

    def stop(self) -> None:
        """Ends all consumers, workers and subscriptions once the running handlers have returned, which can still use the client.

        A signal handler or another thread may call it.
        """
        self._lifecycle.is_stopping = True

    def _fields(self, topic: str, value: object, key: Key, headers: Headers) -> Json:
        return message_fields(topic, serialize(value, self._serializer), key, headers)

    def _intake(self, stop: StopEvent | None, until: Until, on_gap: Callable[[Gap], object] | None) -> Intake:
        return Intake(self._transport, self._lifecycle, self._lifecycle.intake_end(stop), stops_at_end(until), on_gap)

    async def _close(self, cause: BaseException | None) -> None:
        self.stop()
        self._lifecycle.is_closed = True

        failures = []
        try:
            await self._wait_for_readers(self._transport.timeout if is_interruption(cause) else self._transport.retry_for)
            for outbox in outboxes():
                try:
                    if outbox.transport is self._transport:
                        await outbox.finish(cause)
                except HarkError as error:
                    failures.append(error)
        finally:
            await self._transport.runtime.close()
        if failures:
            raise failures[0]

    async def _wait_for_readers(self, seconds: float) -> None:
        deadline = time.monotonic() + seconds
        while self._lifecycle.can_wait_for_readers(self._transport.runtime) and time.monotonic() < deadline:
            await self._transport.sleep(0.02)


class AsyncHark(Client):
    """The client for asyncio. Handlers and the token function may be coroutine functions, and must not block the loop.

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
        self._lifecycle.check_open()
        fields = self._fields(topic, value, key, headers)
        fields["id"] = new_id() if id is None else id
        if delay is not None:
            fields["delay_ms"] = milliseconds(delay)
        return await self._publisher.publish(fields)

    async def publish_if(
        self: Client,
        topic: str,
        *values: object,
        key: Key,
        version: str | None,
        headers: Headers = None,
        id: str | None = None,
    ) -> Receipt:
        """Publishes all values if the key's newest message has `version`, or with None if the key has no value.

        Otherwise it publishes none, and raises ConflictError. Returns the receipt of the last value.
        """
        self._lifecycle.check_open()
        return await publish_if(self._transport, topic, [self._fields(topic, it, key, headers) for it in values], version, id)

    def producer(self: Client, topic: str) -> AsyncProducer:
        """Returns a producer for many messages. Closing it or the client waits for them."""
        self._lifecycle.check_open()
        return AsyncProducer(self._transport, self._lifecycle, self._serializer, topic)

    def transaction(self, id: str | None = None) -> AsyncTransaction:
        """Returns a transaction for an `async with` block."""
        self._lifecycle.check_open()
        return AsyncTransaction(self._transport, self._serializer, id)

    async def create_topic(
        self: Client,
        /,
        name: str,
        *,
        mode: Literal["leader", "gossip"] | None = None,
        partitions: int | None = None,
        replication_factor: int | None = None,
        retention: float | None = None,
        **config: object,
    ) -> bool:
        """Creates a topic, and returns True. If it exists, returns False and leaves it as it is.

        `retention` is in seconds. `config` takes the other settings of the HTTP API, such as `cleanup="compact"`.
        """
        self._lifecycle.check_open()
        layout = {"mode": mode, "partitions": partitions, "replication_factor": replication_factor}
        return await create_topic(self._transport, creation(name, layout, {"retention_ms": milliseconds(retention)} | config))

    def subscribe(
        self: Client,
        topics: str | Sequence[str],
        *,
        start: str | int = "latest",
        until: Until = None,
        key: Key = None,
        key_prefix: str | bytes | None = None,
        cursor: str | None = None,
        timeout: float | None = None,
        on_gap: Callable[[Gap], object] | None = None,
    ) -> AsyncSubscription:
        """Returns the messages after `cursor`, or else from `start`: "latest", "earliest", "last:N", "last-per-key" or a time.

        The position is fixed when this returns, or with asyncio once the result is awaited, entered or iterated. Iterating
        raises TimedOutError after `timeout` seconds without a message. With `until="end"`, it ends at the present instead.
        Without `on_gap`, gaps are logged.
        """
        self._lifecycle.check_open()
        position = {"from": str(start)} if cursor is None else {"cursor": cursor}
        filters = key_fields("key", key) | key_fields("key_prefix", key_prefix)
        options = SubscriptionOptions(position, filters, self._lifecycle.subscription_end(), timeout, until, on_gap)
        return AsyncSubscription(self._transport, topics, options)

    async def last(self: Client, topic: str, *, key: Key = None, require_current: bool = False) -> Message | None:
        """Returns the newest message of the topic, or of a key. Returns None also if that is a tombstone.

        If the node cannot rule out a newer message, this logs a warning. With `require_current`, it retries instead.
        """
        self._lifecycle.check_open()
        return await last(self._transport, topic, key, require_current)

    async def consume(
        self: Client,
        topics: str | Sequence[str],
        group: str,
        handler: Callable[[Message], object],
        *,
        start: str | int = "earliest",
        until: Until = None,
        stop: StopEvent | None = None,
        session_timeout: float = 10,
        on_gap: Callable[[Gap], object] | None = None,
    ) -> None:
        """Handles this member's share of the messages, and commits each after the handler has returned.

        An exception of the handler ends the call, and the group delivers that message again. The call also ends once the event
        `stop` is set, or with `until="end"` once the group has handled the messages that existed at the start.
        """
        settings = {"from": str(start), "session_timeout_ms": milliseconds(session_timeout)}
        await Member(self._intake(stop, until, on_gap), topics, group, settings).run(handler)

    async def consume_batches(
        self: Client,
        topics: str | Sequence[str],
        group: str,
        handler: Callable[[list[Message]], object],
        *,
        max_size: int = 500,
        start: str | int = "earliest",
        until: Until = None,
        stop: StopEvent | None = None,
        session_timeout: float = 10,
        on_gap: Callable[[Gap], object] | None = None,
    ) -> None:
        """Like `consume`, but passes the handler up to `max_size` messages at once, and commits all of them or none."""
        if max_size < 1:
            raise InvalidError("invalid_request", "`max_size` must be at least 1")
        settings = {"from": str(start), "session_timeout_ms": milliseconds(session_timeout)}
        await Member(self._intake(stop, until, on_gap), topics, group, settings).run(handler, max_size)

    async def work(
        self: Client,
        topic: str,
        queue: str,
        handler: Callable[[Job], object],
        *,
        concurrency: int = 1,
        lease: float | None = None,
        until: Until = None,
        stop: StopEvent | None = None,
        on_lease_lost: Callable[[Job], object] | None = None,
        on_gap: Callable[[Gap], object] | None = None,
    ) -> None:
        """Handles jobs, and renews their leases. A job is done if the handler returns, and retried if it raises.

        With a `concurrency` above 1, each job runs in its own thread or task. The call ends once the event `stop` is set, or
        with `until="end"` once the queue is empty. `on_lease_lost` gets a job that another worker may have taken over.
        """
        runtime = self._transport.runtime
        runtime.check_handler(handler)
        options = WorkerOptions(topic, queue, concurrency, lease, on_lease_lost=on_lease_lost)
        await Worker(self._intake(stop, until, on_gap), options, functools.partial(runtime.call, handler)).run()

    async def request(self: Client, topic: str, value: object, *, headers: Headers = None, timeout: float = 30) -> Message:
        """Sends a request to the programs that `respond` on the topic, and returns the reply, all within `timeout` seconds."""
        self._lifecycle.check_open()
        key = new_id()
        options = SubscriptionOptions({"from": "latest"}, {"key": key}, lambda: False, timeout, warns_of_missing=False)

        with time_limit(timeout):
            # Subscribe before publishing, so that a fast reply is not missed.
            inbox = await AsyncSubscription(self._transport, f"{topic}.replies", options)
            if inbox._awaits_topic:
                await replies.create_topics(self._transport, topic)
            await AsyncHark.publish(self, topic, value, key=key, headers=headers)
            return replies.check_reply(await anext(inbox))

    async def respond(
        self: Client, topic: str, handler: Callable[[Job], object], *, concurrency: int = 1, stop: StopEvent | None = None
    ) -> None:
        """Works on the topic's requests, and replies with the handler's result.

        The caller gets the error instead if the handler raises `Reject`, fails three times, or its result cannot be published.
        """
        runtime = self._transport.runtime
        runtime.check_handler(handler)

        async def reply(job: Job) -> None:
            async def send(value: object, headers: Headers) -> None:
                await AsyncHark.publish(self, f"{topic}.replies", value, key=job.key, headers=headers)

            await replies.reply_to(job, runtime.call(handler, job), send)

        options = WorkerOptions(topic, f"{topic}.responders", concurrency, retry_delay=replies.RETRY_DELAY)
        await Worker(self._intake(stop, None, None), options, reply).run()

    async def close(self: Client) -> None:
        """Stops the readers and waits for them, flushes the producers, and closes the connections. Later calls raise an error."""
        await self._close(None)

    async def __aenter__(self) -> Self:
        self._lifecycle.reopen()
        return self

    async def __aexit__(self, kind: object, cause: BaseException | None, traceback: object) -> None:
        await self._close(cause)


def _blocking[**P, R, T](
    method: Callable[Concatenate[Client, P], R], finish: Callable[[R], T]
) -> Callable[Concatenate[Client, P], T]:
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
    create_topic = _blocking(AsyncHark.create_topic, run)
    subscribe = _blocking(AsyncHark.subscribe, Subscription)
    last = _blocking(AsyncHark.last, run)
    consume = _blocking(AsyncHark.consume, run)
    consume_batches = _blocking(AsyncHark.consume_batches, run)
    work = _blocking(AsyncHark.work, run)
    request = _blocking(AsyncHark.request, run)
    respond = _blocking(AsyncHark.respond, run)
    close = _blocking(AsyncHark.close, run)

    def transaction(self, id: str | None = None) -> Transaction:
        """Returns a transaction for a `with` block."""
        self._lifecycle.check_open()
        return Transaction(self._transport, self._serializer, id)

    def __enter__(self) -> Self:
        self._lifecycle.reopen()
        return self

    def __exit__(self, kind: object, cause: BaseException | None, traceback: object) -> None:
        run(self._close(cause))
