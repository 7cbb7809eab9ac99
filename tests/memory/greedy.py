"""The steps in which a tenant takes all that it can through each door. It keeps what the earlier steps took."""

import itertools
import json
import re
import socket
import time
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass

from tests.harktest.mqtt import packets
from tests.harktest.mqtt.device import Closed, Device
from tests.harktest.mqtt.packets import V5, Kind
from tests.harktest.waiting import Failure, until

from .connection import Connection, Refused, check_code, http_request, join, kafka_request, sized, varint
from .devices import PERSISTENT, QUOTA_EXCEEDED, check_reasons
from .flood import POLICY_VIOLATION
from .grpc_channel import Channel, message
from .users import WEBSOCKET, User, create_topic, fetch_request, init_request, share_heartbeat

BACKLOG = "greedy.backlog"
# Subscribers share the copy of a message, so it takes many to fill the budget for deliveries.
IMAGES = [f"greedy/image/{it}" for it in range(48)]
LARGE_BYTES = 1_000_000
# With one large message each, they exceed the budgets for requests and responses several times.
SLOW_CLIENTS = 240
SMALL_BUFFER_BYTES = 4096
STALL_S = 3
# No budget of 512 MiB admits this many requests of a step.
ATTEMPTS_MAX = 200_000
# Large objects fill a budget quickly, and the smaller ones take the rest.
TOPICS_OF_MEMBER = 1000, 30, 1
PARTITIONS = 5000, 200, 10, 1
ID_BYTES = 1024, 0
# The node keeps a receipt for each.
MESSAGES_OF_TRANSACTION = 5000, 100, 1
NAME_BYTES = 60_000, 2000, 0
NO_CONNECTION = "too_many_connections|ConnectionError|ConnectionResetError|BrokenPipeError"
NO_PARTITION = "too_many_partitions|too_many_topics"


class Greedy:
    def __init__(self, user: User) -> None:
        self.user = user
        # Its open connections.
        self.held = ExitStack()
        # Those that a later step closes, because they would keep it from filling its budget.
        self._in_the_way = self.held.enter_context(ExitStack())
        with user.http() as connection:
            connection.post("/admin/topics", name=BACKLOG, partitions=1)
            for _ in range(8):
                connection.http(http_request("POST", f"/topics/{BACKLOG}/records", b"x" * LARGE_BYTES, user.login))

    def http_queues(self) -> int:
        def create(connection: Connection, _: int) -> None:
            connection.post("/admin/groups", name=self.user.new_name(), kind="queue", topic=self.user.jobs)

        return self._exhaust(self._http, create, "limit_reached")

    def http_groups(self) -> int:
        def subscribe(connection: Connection, size: int) -> None:
            group = self.user.new_name()
            connection.post("/subscribe", group=group, consumer="c", topics=_topics(size), session_timeout_ms=1_800_000)

        return self._exhaust(self._http, subscribe, "limit_reached", TOPICS_OF_MEMBER)

    def http_transactions(self) -> int:
        def transact(connection: Connection, size: int) -> None:
            connection.post("/transactions", id=self.user.new_name(1024), messages=[{"topic": BACKLOG, "message": "x"}] * size)

        return self._exhaust(self._http, transact, "limit_reached", MESSAGES_OF_TRANSACTION, workers=4)

    def http_slow_reads(self) -> int:
        requests = [
            self.user.request("GET", f"/poll?topic={BACKLOG}&from=earliest"),
            self.user.request("GET", f"/topics/{BACKLOG}/stream?from=earliest"),
            self.user.request("GET", f"/topics/{BACKLOG}/ws?from=earliest", *WEBSOCKET),
        ]
        return _stall({self._http(self.held, SMALL_BUFFER_BYTES).socket: requests[it % 3] for it in range(SLOW_CLIENTS)})

    def http_half_sent(self) -> int:
        body = json.dumps({"topic": BACKLOG, "message": "x" * LARGE_BYTES}).encode()
        frame = b"\x81\xff" + len(body).to_bytes(8) + bytes(4) + body
        requests = {}
        for _ in range(SLOW_CLIENTS // 2):
            requests[self._http(self._in_the_way).socket] = http_request("POST", "/publish", body, self.user.login)[:-100]
            connection = self._http(self._in_the_way)
            connection.open_stream(self.user.request("GET", f"/topics/{BACKLOG}/ws?from=none", *WEBSOCKET))
            requests[connection.socket] = frame[:-100]
        return _stall(requests)

    def http_before_login(self) -> int:
        request = http_request("POST", "/publish", b" " * LARGE_BYTES)[:-100]
        return self._stall_without_login(request)

    def http_readers(self) -> int:
        self._in_the_way.close()
        # The node notices the end of a connection only when it reads again.
        until("the half-sent requests have ended", lambda: self.user.node.metric("hark_http_body_bytes") < LARGE_BYTES)
        poll = self.user.request("GET", f"/poll?topic={self.user.jobs}&timeout_ms=300000")
        for _ in range(SLOW_CLIENTS):
            self._http(self.held).socket.sendall(poll)
        routes = itertools.cycle([("stream", ()), ("ws", WEBSOCKET)])

        def read(_: int) -> None:
            route, headers = next(routes)
            self._http(self.held).open_stream(self.user.request("GET", f"/topics/{self.user.jobs}/{route}", *headers))

        return SLOW_CLIENTS + self._exhaust_with(read, NO_CONNECTION)

    def http_connections(self) -> int:
        request = self.user.request("GET", "/whoami", f"user-agent: {'x' * 15_000}")
        return self._exhaust_with(lambda _: self._http(self.held).http(request), NO_CONNECTION)

    def http_topics(self) -> int:
        def create(connection: Connection, size: int) -> None:
            connection.post("/admin/topics", name=self.user.new_name(), partitions=size)

        return self._exhaust(self._http, create, NO_PARTITION, PARTITIONS, workers=1)

    def grpc_queues(self) -> int:
        def create(channel: Channel, _: int) -> None:
            channel.call("CreateQueue", (1, self.user.new_name()), (2, self.user.jobs))

        return self._exhaust(self.user.grpc, create, "limit_reached")

    def grpc_groups(self) -> int:
        def subscribe(channel: Channel, size: int) -> None:
            channel.call("Subscribe", (5, self.user.new_name()), (6, "c"), (7, 1_800_000), *((13, it) for it in _topics(size)))
            channel.cancel()

        return self._exhaust(self.user.grpc, subscribe, "limit_reached", TOPICS_OF_MEMBER)

    def grpc_transactions(self) -> int:
        def transact(channel: Channel, size: int) -> None:
            channel.call("Transact", (1, self.user.new_name(1024)), *[(2, message((1, BACKLOG), (2, "x")))] * size)

        return self._exhaust(self.user.grpc, transact, "limit_reached", MESSAGES_OF_TRANSACTION, workers=4)

    def grpc_slow_reads(self) -> int:
        for _ in range(SLOW_CLIENTS):
            channel = self.user.grpc(self.held, SMALL_BUFFER_BYTES)
            channel.start("Subscribe", b"\0" + sized(message((1, BACKLOG), (2, "earliest"))))
        time.sleep(STALL_S)
        return SLOW_CLIENTS

    def grpc_half_sent(self) -> int:
        return _send_half_calls(lambda: self.user.grpc(self.held))

    def grpc_before_login(self) -> int:
        return _send_half_calls(lambda: Channel(self._without_login(), None))

    def grpc_readers(self) -> int:
        self._in_the_way.close()

        def subscribe(_: int) -> None:
            channel = self.user.grpc(self.held)
            for _ in range(100):
                channel.call("Subscribe", (1, self.user.jobs))

        return self._exhaust_with(subscribe, "too_many_connections")

    def grpc_connections(self) -> int:
        return self._exhaust_with(lambda _: self.user.grpc(self.held).call("DescribeTopic", (1, self.user.jobs)), NO_CONNECTION)

    def grpc_topics(self) -> int:
        def create(channel: Channel, size: int) -> None:
            channel.call("CreateTopic", (1, self.user.new_name()), (2, size))

        return self._exhaust(self.user.grpc, create, NO_PARTITION, PARTITIONS, workers=1)

    def kafka_queues(self) -> int:
        return self._exhaust(
            self._kafka, lambda it, _: share_heartbeat(it, self.user.new_name(), self.user.jobs, 0), "Kafka error"
        )

    def kafka_groups(self) -> int:
        def create(connection: Connection, size: int) -> None:
            join(connection, self.user.new_name(), self.user.jobs, bytes(size))

        return self._exhaust(self._kafka, create, POLICY_VIOLATION, [200_000, 5000, 0])

    def kafka_transactions(self) -> int:
        each = 20

        def create(connection: Connection, size: int) -> None:
            connection.socket.sendall(b"".join(init_request(self.user.new_name(size)) for _ in range(each)))
            check_code(max(connection.kafka_response()[4:6] for _ in range(each)))

        return each * self._exhaust(self._kafka, create, POLICY_VIOLATION, ID_BYTES, workers=128)

    def kafka_slow_reads(self) -> int:
        clients = (self.held.enter_context(self.user.kafka(SMALL_BUFFER_BYTES)) for _ in range(SLOW_CLIENTS))
        return _stall({it.socket: fetch_request(BACKLOG, 0) * 4 for it in clients})

    def kafka_half_sent(self) -> int:
        request = kafka_request(0, 3, bytes(LARGE_BYTES))[:-100]
        return _stall({self._kafka(self.held).socket: request for _ in range(SLOW_CLIENTS)})

    def kafka_before_login(self) -> int:
        return self._stall_without_login(kafka_request(36, 0, bytes(LARGE_BYTES))[:-100])

    def kafka_connections(self) -> int:
        self._in_the_way.close()

        def connect(_: int) -> None:
            connection = self.held.enter_context(self.user.kafka())
            connection.kafka(kafka_request(18, 0, b"", "x" * 32_000))

        return self._exhaust_with(connect, f"{NO_CONNECTION}|Kafka error")

    def kafka_topics(self) -> int:
        def create(connection: Connection, size: int) -> None:
            create_topic(connection, self.user.new_name(), size)

        return self._exhaust(self._kafka, create, POLICY_VIOLATION, PARTITIONS, workers=1)

    def mqtt_queues(self) -> int:
        def subscribe(_: int) -> None:
            device = self._mqtt(self.held)
            check_reasons(*device.try_subscribe({f"$share/{self.user.new_name()}/greedy/shared": 1 for _ in range(20)}))

        return self._exhaust_with(subscribe, QUOTA_EXCEEDED)

    def mqtt_images(self) -> int:
        with self.user.mqtt() as device:
            for name in IMAGES:
                device.publish(name, bytes(LARGE_BYTES), retain=True)
        return len(IMAGES)

    def mqtt_unmatched(self) -> int:
        """Publishes messages that the queue of each shared subscription must pass over."""
        count = 100
        with self.user.mqtt() as device:
            device.publish_all([("greedy/unmatched", bytes(60_000))] * count)
        return count

    def mqtt_slow_reads(self) -> int:
        clients = [self._mqtt(self.held).stream.socket for _ in range(SLOW_CLIENTS)]
        for client in clients:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, SMALL_BUFFER_BYTES)
        return _stall({it: packets.subscribe(V5, {name: 1}) for it, name in zip(clients, itertools.cycle(IMAGES))})

    def mqtt_half_sent(self) -> int:
        packet = packets.publish(V5, "greedy/half", bytes(LARGE_BYTES))[:-100]
        return _stall({self._mqtt(self.held).stream.socket: packet for _ in range(SLOW_CLIENTS)})

    def mqtt_before_login(self) -> int:
        size = 380_000
        return self._stall_without_login(b"\x10" + varint(size) + b"\0\4MQTT\5".ljust(size - 100, b"\0"))

    def mqtt_long_ids(self) -> int:
        """Clients with the longest ids send bursts of tiny messages."""
        with ExitStack() as stack:
            clients = [stack.enter_context(self.user.mqtt(self.user.new_name(65_000))) for _ in range(24)]
            for device in clients:
                device.send(packets.publish(V5, "greedy/burst", "x") * 1000)
            for device in clients:
                device.publish("greedy/burst", "x")
        return len(clients)

    def mqtt_sessions(self) -> int:
        """Sessions and retained names share a budget, and each takes about half."""

        def store(size: int) -> None:
            with self.user.mqtt(self.user.new_name(size), **PERSISTENT) as device:
                # A session without a subscription would be ended to make room.
                reasons = device.try_subscribe({"greedy/kept": 1})
                device.disconnect()
            check_reasons(*reasons)

        def retain(device: Device, size: int) -> None:
            device.send(packets.publish(V5, f"greedy/{self.user.new_name(size)}", "x", 1, retain=True))
            check_reasons(device.take(Kind.PUBACK).reason)

        with ThreadPoolExecutor(1) as pool:
            sessions = pool.submit(self._exhaust_with, store, QUOTA_EXCEEDED, NAME_BYTES)
            return self._exhaust(self._mqtt, retain, QUOTA_EXCEEDED, NAME_BYTES) + sessions.result()

    def mqtt_subscriptions(self) -> int:
        def subscribe(levels: int) -> None:
            filters = {f"greedy/{self.user.new_name()}" + "/x" * levels: 1 for _ in range(50)}
            check_reasons(*self._mqtt(self.held).try_subscribe(filters))

        return self._exhaust_with(subscribe, QUOTA_EXCEEDED, [126, 0])

    def mqtt_connections(self) -> int:
        self._in_the_way.close()
        return self._exhaust_with(lambda _: self._mqtt(self.held), "MQTT reason 0x(88|97)$")

    def _http(self, stack: ExitStack, receive_buffer_bytes: int = 0) -> Connection:
        return stack.enter_context(self.user.http(receive_buffer_bytes))

    def _kafka(self, stack: ExitStack) -> Connection:
        return stack.enter_context(self.user.kafka())

    def _mqtt(self, stack: ExitStack) -> Device:
        return stack.enter_context(self.user.mqtt())

    def _without_login(self) -> Connection:
        return self._in_the_way.enter_context(Connection(self.user.node.address))

    def _stall_without_login(self, request: bytes) -> int:
        return _stall({self._without_login().socket: request for _ in range(SLOW_CLIENTS)})

    def _exhaust_with(self, take: Callable[[int], object], refusal: str, sizes: Iterable[int] = (0,)) -> int:
        """Like `_exhaust`, for a function that opens its own connections."""
        return self._exhaust(lambda _: None, lambda _, size: take(size), refusal, sizes)

    @staticmethod
    def _exhaust[T](
        connect: Callable[[ExitStack], T],
        take: Callable[[T, int], object],
        refusal: str,
        sizes: Iterable[int] = (0,),
        workers: int = 8,
    ) -> int:
        """Each worker takes objects of each size until it is refused. Returns the number of accepted calls."""

        def work(size: int) -> int:
            with ExitStack() as stack:
                client = connect(stack)
                for count in range(ATTEMPTS_MAX // workers):
                    try:
                        take(client, size)
                    except (Refused, Closed, ConnectionError) as error:
                        if not re.search(refusal, f"{type(error).__name__}: {error}"):
                            raise
                        return count
            raise Failure("the node never refused")

        with ThreadPoolExecutor(workers) as pool:
            if not (accepted := sum(sum(pool.map(work, [size] * workers)) for size in sizes)):
                raise Failure("the node accepted nothing")
        return accepted


def _topics(count: int) -> list[str]:
    return [f"greedy.missing-{it}-".ljust(249, "x") for it in range(count)]


def _send_half_calls(connect: Callable[[], Channel]) -> int:
    body = b"\0" + sized(message((1, BACKLOG), (2, bytes(LARGE_BYTES))))

    def send(_: int) -> None:
        channel = connect()
        channel.connection.socket.settimeout(STALL_S)
        with suppress(TimeoutError, ConnectionError):
            channel.start("Publish", body[:-100], complete=False)

    with ThreadPoolExecutor(SLOW_CLIENTS) as pool:
        return len(list(pool.map(send, range(SLOW_CLIENTS))))


def _stall(requests: dict[socket.socket, bytes]) -> int:
    """Sends as much as the node reads in a few seconds, and reads nothing."""
    unsent = {client: memoryview(request) for client, request in requests.items()}
    deadline = time.monotonic() + STALL_S
    while time.monotonic() < deadline:
        for client, rest in unsent.items():
            client.setblocking(False)
            with suppress(BlockingIOError, ConnectionError):
                unsent[client] = rest[client.send(rest) :]
        time.sleep(0.05)
    return len(requests)


@dataclass(frozen=True)
class Step:
    take: Callable[[Greedy], int]
    # The budget in `/admin/quotas/usage` that the step fills.
    budget: str | None = None


# Queues need memory of groups, and every step needs connections. Topics come last, after the connections have closed.
STEPS = {
    "http": [
        Step(Greedy.http_queues, "queues"),
        Step(Greedy.http_groups, "group_memory"),
        Step(Greedy.http_transactions, "transaction_memory"),
        Step(Greedy.http_slow_reads),
        Step(Greedy.http_half_sent),
        Step(Greedy.http_before_login),
        Step(Greedy.http_readers, "readers"),
        Step(Greedy.http_connections, "connections"),
    ],
    "grpc": [
        Step(Greedy.grpc_queues, "queues"),
        Step(Greedy.grpc_groups, "group_memory"),
        Step(Greedy.grpc_transactions, "transaction_memory"),
        Step(Greedy.grpc_slow_reads),
        Step(Greedy.grpc_half_sent),
        Step(Greedy.grpc_before_login),
        Step(Greedy.grpc_readers, "readers"),
        Step(Greedy.grpc_connections, "connections"),
    ],
    "kafka": [
        Step(Greedy.kafka_queues, "queues"),
        Step(Greedy.kafka_groups, "group_memory"),
        Step(Greedy.kafka_transactions, "transaction_memory"),
        Step(Greedy.kafka_slow_reads),
        Step(Greedy.kafka_half_sent),
        Step(Greedy.kafka_before_login),
        Step(Greedy.kafka_connections, "connections"),
    ],
    "mqtt": [
        Step(Greedy.mqtt_long_ids),
        Step(Greedy.mqtt_images),
        Step(Greedy.mqtt_queues, "queues"),
        Step(Greedy.mqtt_unmatched),
        Step(Greedy.mqtt_sessions, "session_memory"),
        Step(Greedy.mqtt_slow_reads),
        Step(Greedy.mqtt_half_sent),
        Step(Greedy.mqtt_before_login),
        Step(Greedy.mqtt_subscriptions, "subscription_memory"),
        Step(Greedy.mqtt_connections, "mqtt_connections"),
    ],
}
# An MQTT client creates no topics.
LAST_STEPS = {
    "http": Step(Greedy.http_topics, "topic_memory"),
    "grpc": Step(Greedy.grpc_topics, "topic_memory"),
    "kafka": Step(Greedy.kafka_topics, "topic_memory"),
}
