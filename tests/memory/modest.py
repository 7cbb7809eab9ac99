"""The ordinary work of a small tenant. Each task has a new connection, creates what it needs, and is never retried."""

import struct
from collections.abc import Callable
from contextlib import ExitStack
from functools import cache

from tests.harktest.waiting import expect

from .connection import (
    Connection,
    array,
    check_code,
    commit,
    delete_group,
    first_batch,
    join,
    kafka_request,
    offsets,
    sized,
    string,
)
from .devices import PERSISTENT, check_reasons
from .grpc_channel import find, message
from .users import WEBSOCKET, User, create_topic, fetch_request, init_request, share_heartbeat

# Too large to be exempt from the budgets for requests and responses.
TEXT = "m" * (100 << 10)
TOPIC = "modest.messages"


def http_messages(user: User) -> None:
    with user.http() as connection:
        offset = connection.post("/publish", topic=TOPIC, message=TEXT)["offset"]
        expect(connection.get(f"/poll?topic={TOPIC}&from={offset}")["records"][0]["message"], TEXT, "the message")
        expect(connection.get(f"/poll?topic={user.jobs}&timeout_ms=10")["records"], [], "the result of a waiting poll")


def http_streams(user: User) -> None:
    for route, headers in ("stream", ()), ("ws", WEBSOCKET):
        with user.http() as connection:
            connection.open_stream(user.request("GET", f"/topics/{user.jobs}/{route}?from=earliest", *headers))
            received = b""
            while b"a job" not in received:
                received += connection.read(1)


def http_group(user: User) -> None:
    member = {"group": user.new_name(), "consumer": "c"}
    with user.http() as connection:
        while not (response := connection.post("/poll", topic=user.jobs, **member))["records"]:
            expect(response["generation"], 0, "the generation of a poll without records")
        connection.post("/commit", cursor=response["cursor"], **member)
        connection.post("/unsubscribe", **member)
        connection.http(user.request("DELETE", f"/admin/groups/{member['group']}"))


def http_queue(user: User) -> None:
    name = user.new_name()
    with user.http() as connection:
        records = connection.post("/take", topic=user.jobs, group=name)["records"]
        expect([it["message"] for it in records], ["a job"], "the leased messages")
        connection.post("/ack", group=name, leases=[records[0]["lease"]])
        connection.http(user.request("DELETE", f"/admin/groups/{name}"))


def http_transaction(user: User) -> None:
    with user.http() as connection:
        connection.post("/transactions", id=user.new_name(), messages=[{"topic": TOPIC, "message": "x"}])


def http_topic(user: User) -> None:
    name = user.new_name()
    with user.http() as connection:
        connection.post("/admin/topics", name=name, partitions=1)
        connection.http(user.request("DELETE", f"/admin/topics/{name}"))


def grpc_messages(user: User) -> None:
    with ExitStack() as stack:
        reader = user.grpc(stack)
        reader.call("Subscribe", (1, TOPIC))
        user.grpc(stack).call("Publish", (1, TOPIC), (2, TEXT))
        expect(any(TEXT.encode() in reader.receive() for _ in range(3)), True, "the message has arrived")


def grpc_group(user: User) -> None:
    name = user.new_name()
    with ExitStack() as stack:
        channel = user.grpc(stack)
        first = channel.call("Subscribe", (1, user.jobs), (5, name), (6, "c"))
        expect(b"a job" in first or any(b"a job" in channel.receive() for _ in range(3)), True, "the message has arrived")
        channel.cancel()
        channel.call("Unsubscribe", (1, name), (2, "c"))


def grpc_queue(user: User) -> None:
    name = user.new_name()
    with ExitStack() as stack:
        channel = user.grpc(stack)
        record = find(channel.call("Take", (1, user.jobs), (2, name)), 1)
        channel.call("Answer", (1, name), (2, find(record, 7)), (3, b""))
        channel.call("DeleteGroup", (1, name))


def grpc_transaction(user: User) -> None:
    with ExitStack() as stack:
        user.grpc(stack).call("Transact", (1, user.new_name()), (2, message((1, TOPIC), (2, "x"))))


def kafka_messages(user: User) -> None:
    with user.kafka() as connection:
        offset = _produce(connection, struct.pack(">h", -1), _large_batch())
        expect(TEXT.encode() in connection.kafka(fetch_request(TOPIC, offset)), True, "the message is fetched")


def kafka_group(user: User) -> None:
    name = user.new_name()
    with user.kafka() as connection:
        member = join(connection, name, user.jobs, b"")
        check_code(connection.kafka(kafka_request(13, 0, string(name) + member))[:2])
        commit(connection, name, offsets([user.jobs], 1, 1))
        delete_group(connection, name)


def kafka_queue(user: User) -> None:
    name = user.new_name()
    with user.kafka() as connection:
        share_heartbeat(connection, name, user.jobs, 0)
        share_heartbeat(connection, name, user.jobs, -1)
        delete_group(connection, name)


def kafka_transaction(user: User) -> None:
    name = user.new_name()
    with user.kafka() as connection:
        response = connection.kafka(init_request(name))
        check_code(response[4:6])
        producer, epoch = struct.unpack(">qh", response[6:16])
        head = string(name) + response[6:16]
        check_code(connection.kafka(kafka_request(24, 1, head + array([string(TOPIC) + array([bytes(4)])])))[-2:])
        _produce(connection, string(name), first_batch(producer, epoch=epoch, transactional=True))
        check_code(connection.kafka(kafka_request(26, 1, head + b"\1"))[-2:])


def kafka_topic(user: User) -> None:
    name = user.new_name()
    with user.kafka() as connection:
        create_topic(connection, name, 1)
        check_code(connection.kafka(kafka_request(20, 1, array([string(name)]) + struct.pack(">i", 60_000)))[-2:])


def mqtt_messages(user: User) -> None:
    with user.mqtt() as device:
        name = f"modest/{device.id}"
        device.subscribe(name).publish(name, TEXT)
        device.expect_next(TEXT)


def mqtt_retained(user: User) -> None:
    with user.mqtt() as device:
        name = f"modest/{device.id}"
        device.publish(name, "kept", retain=True)
        device.subscribe(name).expect_next("kept")
        device.publish(name, "", retain=True)


def mqtt_session(user: User) -> None:
    client_id = user.new_name()
    with user.mqtt(client_id, **PERSISTENT) as device:
        device.subscribe(f"modest/{client_id}").disconnect()
    with user.mqtt() as publisher:
        publisher.publish(f"modest/{client_id}", "while offline")
    with user.mqtt(client_id, **PERSISTENT) as device:
        expect(device.connack.session_present, True, "the session is present")
        device.expect_next("while offline")
        device.disconnect(session_expiry=0)


def mqtt_queue(user: User) -> None:
    with user.mqtt() as device:
        name = f"modest/{device.id}"
        shared = f"$share/{device.id}/{name}"
        device.subscribe(shared).publish(name, "a job")
        device.expect_next("a job")
        check_reasons(*device.unsubscribe(shared))


def _produce(connection: Connection, transactional_id: bytes, batch: bytes) -> int:
    """Returns the offset."""
    data = array([string(TOPIC) + array([bytes(4) + sized(batch)])])
    response = connection.kafka(kafka_request(0, 3, transactional_id + struct.pack(">hi", -1, 30_000) + data))
    check_code(response[-22:-20])
    return int.from_bytes(response[-20:-12])


@cache
def _large_batch() -> bytes:
    return first_batch(-1, TEXT.encode(), epoch=-1)


TASKS: list[Callable[[User], None]] = [
    *(http_messages, http_streams, http_group, http_queue, http_transaction, http_topic),
    *(grpc_messages, grpc_group, grpc_queue, grpc_transaction),
    *(kafka_messages, kafka_group, kafka_queue, kafka_transaction, kafka_topic),
    *(mqtt_messages, mqtt_retained, mqtt_session, mqtt_queue),
]
