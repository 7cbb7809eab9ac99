"""A user who may do everything with its own names, and its logins through each door."""

import itertools
import socket
import struct
import uuid
from contextlib import AbstractContextManager, ExitStack
from typing import Any

from tests.harktest.mqtt.device import Device

from . import devices
from .connection import Connection, array, check_code, http_request, kafka_request, sized, string, varint
from .grpc_channel import Channel
from .node import LimitedNode

WEBSOCKET = "connection: upgrade", "upgrade: websocket", "sec-websocket-version: 13", f"sec-websocket-key: {'A' * 22}=="


class User:
    def __init__(self, node: LimitedNode, admin: Connection, name: str) -> None:
        self.node, self.name = node, name
        self._numbers = itertools.count()
        admin.post("/admin/users", name=name, password="a long password")
        self.token: str = admin.post(f"/admin/users/{name}/tokens", name="test", expires_in_ms=None)["token"]
        self.login = f"authorization: Bearer {self.token}"
        names = dict.fromkeys(["topic", "group", "transactional-id"], f"{name}.*") | {"mqtt": f"{name}/#"}
        for resource, pattern in names.items():
            admin.post("/admin/acls", principal=name, effect="allow", operation="all", resource=resource, name=pattern)
        # A topic with one small message, for groups and queues.
        self.jobs = f"{name}.jobs"
        with self.http() as connection:
            connection.post("/admin/topics", name=self.jobs, partitions=1)
            connection.post("/publish", topic=self.jobs, message="a job")

    def new_name(self, length: int = 0) -> str:
        return f"{self.name}.{next(self._numbers)}-".ljust(length, "x")

    def request(self, method: str, path: str, *headers: str) -> bytes:
        return http_request(method, path, b"", self.login, *headers)

    def http(self, receive_buffer_bytes: int = 0) -> Connection:
        connection = Connection(self.node.address, receive_buffer_bytes)
        connection.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
        connection.headers = [self.login]
        return connection

    def grpc(self, stack: ExitStack, receive_buffer_bytes: int = 0) -> Channel:
        return Channel(stack.enter_context(self.http(receive_buffer_bytes)), self.token)

    def kafka(self, receive_buffer_bytes: int = 0, client_id: str = "tenant") -> Connection:
        with ExitStack() as stack:
            connection = stack.enter_context(self.http(receive_buffer_bytes))
            check_code(connection.kafka(kafka_request(17, 1, string("PLAIN"), client_id))[:2])
            check_code(connection.kafka(kafka_request(36, 0, sized(f"\0{self.name}\0{self.token}".encode()), client_id))[:2])
            stack.pop_all()
        return connection

    def mqtt(self, client_id: str = "", **options: Any) -> AbstractContextManager[Device]:
        return devices.connect(self.node, client_id or self.new_name(), user=self.name, password=self.token, **options)


def create_topic(connection: Connection, name: str, partitions: int) -> None:
    topic = string(name) + struct.pack(">ihii", partitions, 1, 0, 0)
    response = connection.kafka(kafka_request(19, 2, array([topic]) + struct.pack(">i?", 60_000, False)))
    check_code(response[8 + len(string(name)) :][:2])


def fetch_request(topic: str, offset: int) -> bytes:
    topics = array([string(topic) + array([struct.pack(">iqi", 0, offset, 8 << 20)])])
    return kafka_request(1, 4, struct.pack(">iiiib", -1, 5000, 1, 8 << 20, 0) + topics)


def init_request(transactional_id: str) -> bytes:
    return kafka_request(22, 1, string(transactional_id) + struct.pack(">i", 60_000))


def share_heartbeat(connection: Connection, group: str, topic: str, epoch: int) -> None:
    """Joins a share group with epoch 0, and leaves it with -1."""

    def compact(text: str) -> bytes:
        return varint(len(text) + 1) + text.encode()

    member = compact(str(uuid.uuid5(uuid.NAMESPACE_OID, group)))
    body = b"\0" + compact(group) + member + struct.pack(">i", epoch) + b"\0\2" + compact(topic) + b"\0"
    check_code(connection.kafka(kafka_request(76, 1, body))[5:7])
