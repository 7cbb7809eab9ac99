"""Floods of MQTT clients. The bounds are those of docs/mqtt.md and docs/limits.md."""

import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import partial
from typing import Any

from tests.harktest.mqtt import packets
from tests.harktest.mqtt.device import Device
from tests.harktest.mqtt.packets import V5, Kind
from tests.harktest.mqtt.transports import Stream
from tests.harktest.waiting import expect

from .connection import Connection, Refused
from .flood import FACTOR, Check, expect_between, flood, long_name
from .node import MIB, LimitedNode
from .suite import add, scenario

# For stored sessions and retained names, and as much again for the subscriptions of connected clients.
BUDGET_BYTES = 64 * MIB
CONNECTIONS_MAX = 10_500
QUOTA_EXCEEDED = "MQTT reason 0x97$"
PERSISTENT = {"clean": False, "session_expiry": 3600}


@scenario()
def sessions(node: LimitedNode) -> Check:
    id_bytes = 16 << 10

    def client_id(number: int) -> str:
        return f"{number:07}".ljust(id_bytes, "x")

    def step(_: Connection, number: int) -> None:
        with connect(node, client_id(number), **PERSISTENT) as device:
            # A session without a subscription would be ended to make room.
            reasons = device.try_subscribe({"kept": 1})
            device.disconnect()
        check_reasons(*reasons)

    accepted = flood(node, FACTOR * BUDGET_BYTES // id_bytes, step, refusal=QUOTA_EXCEEDED)

    def check() -> None:
        expect(node.metric("hark_mqtt_sessions") >= len(accepted), True, "all accepted sessions are stored")
        _expect_session(node, client_id(accepted[-1]))

    return check


@scenario()
def stored_subscriptions(node: LimitedNode) -> Check:
    """Each session subscribes, and goes offline. A subscription counts about 512 bytes."""
    each = 500

    def step(_: Connection, number: int) -> None:
        with connect(node, f"s{number}", **PERSISTENT) as device:
            reasons = device.try_subscribe({long_name(device.id, it): 1 for it in range(each)})
            device.disconnect()
        check_reasons(*reasons)

    accepted = flood(node, FACTOR * BUDGET_BYTES // (512 * each), step, refusal=QUOTA_EXCEEDED, connections=8)

    def check() -> None:
        for number in accepted:
            session = node.post("/admin/mqtt/sessions/describe", client_id=f"s{number}")["session"]
            expect(session["subscription_count"], each, "subscriptions")
        _expect_session(node, f"s{accepted[-1]}")

    return check


def connected_subscriptions(levels: int, node: LimitedNode) -> Check:
    """No two filters share a level. A subscription counts about 512 bytes, and 256 for each level."""
    clients = 1000
    each = FACTOR * BUDGET_BYTES // (512 + 256 * levels) // clients

    def name(client: int, number: int) -> str:
        return f"{client}-{number}" + "/x" * (levels - 1)

    with ExitStack() as stack:
        devices = [stack.enter_context(connect(node, f"c{it}")) for it in range(clients)]

        def step(_: Connection, number: int) -> None:
            check_reasons(*devices[number].try_subscribe({name(number, it): 1 for it in range(each)}))

        first = flood(node, clients, step, refusal=QUOTA_EXCEEDED, connections=8)[0]
        with connect(node, "publisher") as publisher:
            publisher.publish(name(first, 0), "still served")
        devices[first].expect_next("still served")
    return partial(_round_trip, node)


@scenario()
def retained_names(node: LimitedNode) -> Check:
    name_bytes, each = 1024, 200

    def name(batch: int, number: int) -> str:
        return f"{batch}/{number}/".ljust(name_bytes, "x")

    def step(_: Connection, batch: int) -> None:
        with connect(node, f"p{batch}") as device:
            device.send(*(packets.publish(V5, name(batch, it), "x", 1, it + 1, retain=True) for it in range(each)))
            check_reasons(*(device.take(Kind.PUBACK).reason for _ in range(each)))

    accepted = flood(node, FACTOR * BUDGET_BYTES // (name_bytes * each), step, refusal=QUOTA_EXCEEDED, connections=8)

    def check() -> None:
        with connect(node, "reader") as device:
            for batch in accepted[0], accepted[-1]:
                device.subscribe(f"{batch}/#").expect_next(*"x" * each)
        expect_between(node.metric("hark_mqtt_retained_messages"), len(accepted) * each, BUDGET_BYTES // name_bytes, "names")

    return check


@scenario()
def stalled_subscribers(node: LimitedNode) -> Check:
    """Subscribers never read. Each has messages of its own, and messages for all."""
    clients, payload = 2000, b"x" * (64 << 10)
    each = FACTOR * BUDGET_BYTES // (clients * len(payload))

    def step(_: Connection, number: int) -> None:
        with connect(node, f"p{number}") as device:
            device.publish_all([(f"own/{number}", payload)] * each + [("all", payload[:1024])])

    with ExitStack() as stack:
        for number in range(clients):
            device = stack.enter_context(connect(node, f"s{number}", **PERSISTENT))
            device.stream.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            check_reasons(*device.try_subscribe({f"own/{number}": 1, "all": number % 2}))
        flood(node, clients, step, connections=4)
        expect_between(node.metric("hark_mqtt_connections"), clients, clients + 4, "connections")
        _round_trip(node)

    def check() -> None:
        with connect(node, f"s{clients - 1}", **PERSISTENT) as device:
            names = [device.receive().name for _ in range(each + clients)]
        expect(names.count("all"), clients, "messages for all")

    return check


@scenario()
def connections(node: LimitedNode) -> Check:
    """Each accepted client stays connected."""
    with ExitStack() as stack:

        def step(_: Connection, number: int) -> None:
            stack.enter_context(connect(node, f"c{number}")).subscribe(f"own/{number}")

        accepted = flood(node, FACTOR * CONNECTIONS_MAX, step, refusal="MQTT reason 0x88$")
        expect_between(len(accepted), 0.9 * CONNECTIONS_MAX, CONNECTIONS_MAX, "connections")
    return partial(_round_trip, node)


@contextmanager
def connect(node: LimitedNode, client_id: str, **options: Any) -> Iterator[Device]:
    """Raises Refused for a reason in CONNACK."""
    with closing(Stream(node.address)) as stream:
        device = Device(stream, V5, client_id)
        device.send(packets.connect(V5, client_id, keep_alive=0, **options))
        device.connack = device.take(Kind.CONNACK)
        check_reasons(device.connack.reason)
        yield device


def check_reasons(*reasons: int) -> None:
    if (reason := max(reasons, default=0)) >= 0x80:
        raise Refused(f"MQTT reason {reason:#x}")


def _expect_session(node: LimitedNode, client_id: str) -> None:
    with connect(node, client_id, **PERSISTENT) as device:
        expect(device.connack.session_present, True, "the session is present")


def _round_trip(node: LimitedNode) -> None:
    with connect(node, "light") as device:
        device.drain()


add(connected_subscriptions, "filters", 2)
add(connected_subscriptions, "deep-filters", 128)
