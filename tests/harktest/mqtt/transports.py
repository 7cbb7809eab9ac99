"""Byte streams to a server: TCP, TLS and WebSocket (RFC 6455)."""

import base64
import os
import socket
import ssl

from tests.harktest.options import OPTIONS
from tests.harktest.waiting import Failure, expect

CONTINUATION, TEXT, BINARY, CLOSE, PING = 0, 1, 2, 8, 9


class Stream:
    def __init__(self, address: str, tls: ssl.SSLContext | None = None, *, source: str = "") -> None:
        host, _, port = address.rpartition(":")
        self.socket = socket.create_connection((host, int(port)), OPTIONS.deadline, (source, 0) if source else None)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_hostname=host)
        self._file = self.socket.makefile("rb")

    def write(self, data: bytes) -> None:
        self.socket.sendall(data)

    def read(self, count: int) -> bytes:
        """Raises EOFError if the server closes the connection first."""
        try:
            data = self._file.read(count)
        except ConnectionResetError:
            raise EOFError from None
        if len(data) < count:
            raise EOFError
        return data

    def close(self) -> None:
        self._file.close()
        self.socket.close()


class WebSocket(Stream):
    def __init__(
        self,
        address: str,
        tls: ssl.SSLContext | None = None,
        path: str = "/mqtt",
        protocol: str = "mqtt",
        *,
        headers: dict[str, str] | None = None,
        source: str = "",
    ) -> None:
        super().__init__(address, tls, source=source)
        self._received = b""
        request = [
            f"GET {path} HTTP/1.1",
            *(f"{name}: {value}" for name, value in ({"Host": address} | (headers or {})).items()),
            "Connection: Upgrade",
            "Upgrade: websocket",
            f"Sec-WebSocket-Key: {base64.b64encode(os.urandom(16)).decode()}",
            "Sec-WebSocket-Version: 13",
            f"Sec-WebSocket-Protocol: {protocol}",
        ]
        super().write("\r\n".join([*request, "", ""]).encode())
        response = list(iter(lambda: self._file.readline().decode().strip().lower(), ""))
        if not response or " 101 " not in response[0] or f"sec-websocket-protocol: {protocol}" not in response:
            self.close()
            raise Failure(f"no upgrade to {protocol} (MQTT-6.0.0-4): {response}")

    def write(self, data: bytes, opcode: int = BINARY, *, final: bool = True) -> None:
        length = bytes([0x80 | len(data)]) if len(data) < 126 else b"\xff" + len(data).to_bytes(8)
        if 126 <= len(data) < 1 << 16:
            length = b"\xfe" + len(data).to_bytes(2)
        mask = os.urandom(4)
        super().write(bytes([final << 7 | opcode]) + length + mask + bytes(it ^ mask[n % 4] for n, it in enumerate(data)))

    def read(self, count: int) -> bytes:
        while len(self._received) < count:
            first, length = super().read(2)
            if length >= 126:
                length = int.from_bytes(super().read(2 if length == 126 else 8))
            opcode, data = first & 0x0F, super().read(length)
            expect(opcode == TEXT, False, "a text frame (MQTT-6.0.0-1)")
            if opcode == CLOSE:
                raise EOFError
            if opcode in (BINARY, CONTINUATION):
                self._received += data
        data, self._received = self._received[:count], self._received[count:]
        return data
