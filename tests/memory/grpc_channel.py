"""A raw gRPC client, which can leave a call half sent or unread."""

import struct
from collections.abc import Iterator
from itertools import islice

from tests.harktest.waiting import Failure, brief

from .connection import Connection, Refused, sized, varint

DATA, HEADERS, RST_STREAM, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 3, 4, 6, 8
END_STREAM = ACK = 1
END_HEADERS = 4
HEADER_TABLE_SIZE, INITIAL_WINDOW_SIZE = 1, 4
FRAME_BYTES = 16_384
DEFAULT_WINDOW_BYTES = 65_535
RECEIVE_WINDOW_BYTES = 1 << 30

# The start of HPACK's Huffman code, which is canonical: the characters for each number of bits, from 5.
_ALPHABET = ["012aceiost", " %-./3456789=A_bdfghlmnpru", ":BCDEFGHIJKLMNOPQRSTUVWYjkqvwxyz", "&*,;XZ", "", '!"()?', "'+|", "#>"]
_ALPHABET += ["\0$@[]~", "^}", "<`{"]

Field = tuple[int, int | str | bytes]


class Channel:
    """Has one call in progress at a time. Earlier streams stay open, and their messages are skipped."""

    def __init__(self, connection: Connection, token: str | None) -> None:
        self.connection, self.token = connection, token
        self.stream = -1
        self._initial_window = self._connection_window = self._stream_window = DEFAULT_WINDOW_BYTES
        self._received = b""
        self._end: str | None = None
        connection.socket.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        # Without a table, each block of headers can be decoded alone.
        self._send(SETTINGS, 0, 0, struct.pack(">HIHI", HEADER_TABLE_SIZE, 0, INITIAL_WINDOW_SIZE, RECEIVE_WINDOW_BYTES))
        self._send(WINDOW_UPDATE, 0, 0, RECEIVE_WINDOW_BYTES.to_bytes(4))

    def call(self, method: str, *fields: Field) -> bytes:
        """Returns the first message of the response."""
        self.start(method, b"\0" + sized(message(*fields)))
        return self.receive()

    def start(self, method: str, body: bytes, *, complete: bool = True) -> None:
        self.stream += 2
        self._stream_window, self._received, self._end = self._initial_window, b"", None
        headers = [":method", "POST", ":scheme", "http", ":authority", "localhost", ":path", f"/hark.v1.Hark/{method}"]
        headers += ["content-type", "application/grpc", "te", "trailers"]
        headers += ["authorization", f"Bearer {self.token}"] if self.token else []
        texts = [bytes([len(it)]) + it.encode() for it in headers]
        self._send(HEADERS, END_HEADERS, self.stream, b"".join(b"\0" + a + b for a, b in zip(texts[::2], texts[1::2])))
        while body and self._end is None:
            if (size := min(len(body), FRAME_BYTES, self._connection_window, self._stream_window)) <= 0:
                self._read_frame()
                continue
            self._send(DATA, END_STREAM * (complete and size == len(body)), self.stream, body[:size])
            body = body[size:]
            self._connection_window -= size
            self._stream_window -= size

    def receive(self) -> bytes:
        """Raises Refused with the trailers if the call ends without another message."""
        while len(self._received) < (end := 5 + int.from_bytes(self._received[1:5])):
            if self._end is not None:
                raise Refused(f"gRPC status {self._end}")
            self._read_frame()
        data, self._received = self._received[5:end], self._received[end:]
        return data

    def cancel(self) -> None:
        self._send(RST_STREAM, 0, self.stream, (8).to_bytes(4))

    def _send(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        self.connection.socket.sendall(len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload)

    def _read_frame(self) -> None:
        size = int.from_bytes(self.connection.read(3))
        kind, flags, stream = struct.unpack(">BBI", self.connection.read(6))
        payload = self.connection.read(size)
        if kind == SETTINGS and not flags & ACK:
            window = dict(struct.iter_unpack(">HI", payload)).get(INITIAL_WINDOW_SIZE, self._initial_window)
            self._stream_window += window - self._initial_window
            self._initial_window = window
            self._send(SETTINGS, ACK, 0, b"")
        elif kind == PING and not flags & ACK:
            self._send(PING, ACK, 0, payload)
        elif kind == WINDOW_UPDATE and stream == 0:
            self._connection_window += int.from_bytes(payload)
        elif stream != self.stream or self._end is not None:
            pass
        elif kind == WINDOW_UPDATE:
            self._stream_window += int.from_bytes(payload)
        elif kind == DATA:
            self._received += payload
        elif kind == HEADERS and flags & END_STREAM:
            self._end = " ".join(_header_texts(payload)).replace("%20", " ").split("grpc-status ")[-1]
        elif kind == RST_STREAM:
            self._end = f"reset with code {int.from_bytes(payload)}"


def message(*fields: Field) -> bytes:
    """Encodes protobuf."""
    return b"".join(_field(*it) for it in fields)


def find(encoded: bytes, number: int) -> bytes:
    """Returns the first field with this number, which must be a string or message."""
    data = iter(encoded)
    while key := _read_varint(data):
        size = _read_varint(data)
        value = bytes(islice(data, size)) if key & 7 == 2 else b""
        if key >> 3 == number:
            return value
    raise Failure(f"no field {number} in {brief(encoded)}")


def _read_varint(data: Iterator[int]) -> int:
    byte = next(data, 0)
    return byte if byte < 0x80 else byte & 0x7F | _read_varint(data) << 7


def _field(number: int, value: int | str | bytes) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    data = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(data)) + data


def _header_texts(block: bytes) -> Iterator[str]:
    """Yields the names and values that are not in HPACK's static table."""
    data = iter(block)

    def integer(first: int, mask: int) -> int:
        return mask + _read_varint(data) if first & mask == mask else first & mask

    for first in data:
        if first & 0x80 or first & 0xE0 == 0x20:
            continue
        for _ in range(1 if integer(first, 0x3F if first & 0x40 else 0x0F) else 2):
            head = next(data)
            text = bytes(islice(data, integer(head, 0x7F)))
            yield _huffman(text) if head & 0x80 else text.decode()


def _huffman(data: bytes) -> str:
    characters: dict[str, str] = {}
    code = 0
    for length, row in enumerate(_ALPHABET, 5):
        characters |= {f"{code + index:0{length}b}": it for index, it in enumerate(row)}
        code = (code + len(row)) << 1
    text = bits = ""
    for bit in "".join(f"{it:08b}" for it in data):
        bits += bit
        if bits in characters:
            text, bits = text + characters[bits], ""
    return text
