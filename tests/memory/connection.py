"""A raw HTTP and Kafka client. Real clients would retry refusals, and are too slow for a flood."""

import json
import socket
import struct
import time
from collections.abc import Iterable
from typing import Any, Self

from tests.harktest.waiting import Failure

TIMEOUT_S = 60


class Refused(Failure):
    """An error response."""


class Connection:
    def __init__(self, address: str, receive_buffer_bytes: int = 0) -> None:
        host, port = address.split(":")
        self.address = (host, int(port))
        self.receive_buffer_bytes = receive_buffer_bytes
        # Sent with `get` and `post`.
        self.headers: list[str] = []
        self._open()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.input.close()
        self.socket.close()

    def get(self, path: str) -> Any:
        return json.loads(self.http(http_request("GET", path, b"", *self.headers)))

    def post(self, path: str, **fields: object) -> Any:
        return json.loads(self.http(http_request("POST", path, json.dumps(fields).encode(), *self.headers)) or "null")

    def http(self, request: bytes) -> bytes:
        """Returns the body of a successful response."""
        self.socket.sendall(request)
        status, body = self.http_response()
        if status >= 300:
            raise Refused(f"{status} {body.decode()}")
        return body

    def open_stream(self, request: bytes) -> None:
        """Reads only the status of a successful response."""
        self.socket.sendall(request)
        if (status := int(self._line().split()[1])) >= 300:
            raise Refused(f"{status} {self._body().decode()}")

    def http_response(self) -> tuple[int, bytes]:
        return int(self._line().split()[1]), self._body()

    def _body(self) -> bytes:
        headers = {}
        while line := self._line():
            name, _, value = line.lower().partition(b": ")
            headers[name] = value
        if headers.get(b"transfer-encoding") == b"chunked":
            chunks = []
            while size := int(self._line(), 16):
                chunks.append(self.read(size + 2)[:-2])
            self._line()
            body = b"".join(chunks)
        else:
            body = self.read(int(headers.get(b"content-length", 0)))
        if headers.get(b"connection") == b"close":
            self.close()
            self._open()
        return body

    def kafka(self, request: bytes) -> bytes:
        """Returns the response without its correlation id."""
        self.socket.sendall(request)
        return self.kafka_response()

    def kafka_response(self) -> bytes:
        return self.read(int.from_bytes(self.read(4)))[4:]

    def _open(self) -> None:
        self.socket = socket.socket()
        self.socket.settimeout(TIMEOUT_S)
        if self.receive_buffer_bytes:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, self.receive_buffer_bytes)
        self.socket.connect(self.address)
        self.input = self.socket.makefile("rb")

    def _line(self) -> bytes:
        if not (line := self.input.readline()):
            raise ConnectionError("the node closed the connection")
        return line.rstrip()

    def read(self, size: int) -> bytes:
        if len(data := self.input.read(size)) < size:
            raise ConnectionError("the node closed the connection")
        return data


def http_request(method: str, path: str, body: bytes = b"", *headers: str) -> bytes:
    lines = [f"{method} {path} HTTP/1.1", "host: localhost", f"content-length: {len(body)}", *headers, "", ""]
    return "\r\n".join(lines).encode() + body


def metadata_request() -> bytes:
    """Asks for all topics."""
    return kafka_request(3, 1, struct.pack(">i", -1))


def list_groups_request() -> bytes:
    return kafka_request(16, 0, b"")


def offsets(topics: Iterable[str], partitions: int, offset: int) -> bytes:
    """Encodes the topics of an OffsetCommit."""
    positions = array([struct.pack(">iq", it, offset) + string("") for it in range(partitions)])
    return array([string(topic) + positions for topic in topics])


def commit(connection: Connection, group: str, positions: bytes) -> None:
    """Commits the result of `offsets` from outside the group."""
    head = string(group) + struct.pack(">i", -1) + string("") + struct.pack(">q", -1)
    check_code(connection.kafka(kafka_request(8, 2, head + positions))[-2:])


def delete_group(connection: Connection, group: str) -> None:
    check_code(connection.kafka(kafka_request(42, 0, array([string(group)])))[-2:])


def join(connection: Connection, group: str, topic: str, user_data: bytes) -> bytes:
    """Returns the encoded id of the member."""
    protocols = array([string("range") + sized(b"\0\0" + array([string(topic)]) + sized(user_data))])
    body = string(group) + struct.pack(">ii", 600_000, 600_000) + string("") + string("consumer") + protocols
    response = connection.kafka(kafka_request(11, 1, body))
    check_code(response[:2])
    # The only member is the leader, whose id follows the protocol's name. The node stores it with its assignment.
    generation, leader = response[2:6], response[6 + len(string("range")) :]
    member = leader[: 2 + int.from_bytes(leader[:2])]
    check_code(connection.kafka(kafka_request(14, 0, string(group) + generation + member + array([member + sized(b"")])))[:2])
    return member


def new_producer(connection: Connection) -> int:
    response = connection.kafka(kafka_request(22, 0, struct.pack(">hi", -1, 60_000)))
    check_code(response[4:6])
    return int.from_bytes(response[6:14])


def produce(connection: Connection, topic: str, partitions: int, producer: int) -> None:
    """Writes the producer's first batch to each partition. Raises Refused if the last partition refuses it."""
    batch = sized(first_batch(producer))
    data = array([string(topic) + array([it.to_bytes(4) + batch for it in range(partitions)])])
    check_code(connection.kafka(kafka_request(0, 3, struct.pack(">hhi", -1, -1, 30_000) + data))[-22:-20])


def first_batch(producer: int, value: bytes = b"x", *, epoch: int = 0, transactional: bool = False) -> bytes:
    """Returns a record batch with sequence 0, and one record."""
    now = int(time.time() * 1000)
    record = b"\0\0\0\x01" + varint(2 * len(value)) + value + b"\0"
    checked = struct.pack(">hiqqqhii", transactional << 4, 0, now, now, producer, epoch, 0, 1) + varint(2 * len(record)) + record
    return struct.pack(">qiibI", 0, len(checked) + 9, -1, 2, _crc32c(checked)) + checked


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def check_code(error_code: bytes) -> None:
    if code := int.from_bytes(error_code, signed=True):
        raise Refused(f"Kafka error {code}")


def kafka_request(key: int, version: int, body: bytes, client_id: str = "flood") -> bytes:
    return sized(struct.pack(">hhi", key, version, 1) + string(client_id) + body)


def string(text: str) -> bytes:
    return len(text).to_bytes(2) + text.encode()


def sized(data: bytes) -> bytes:
    return len(data).to_bytes(4) + data


def array(items: list[bytes]) -> bytes:
    return len(items).to_bytes(4) + b"".join(items)


def _crc32c(data: bytes) -> int:
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF
