"""HTTP/1.1 on one connection (RFC 9112), as far as nodes and the proxies in front of them use it."""

import time
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from ._sockets import Stream

# The interval in seconds at which a wait checks whether to give up. A signal handler can safely do no more than set a flag.
CHECK_INTERVAL = 0.2
HEAD_BYTES_MAX = 64 << 10

Condition = Callable[[], bool]


class Response(NamedTuple):
    status: int
    headers: dict[bytes, bytes]
    body: bytes


class Interrupted(Exception):
    """The caller has given up waiting for the response."""


class Connection:
    def __init__(self, stream: Stream) -> None:
        self.stream = stream
        # False from the start of a request until its response has ended in a way that permits another.
        self.is_reusable = False
        self.idle_since = 0.0
        self._buffer = bytearray()
        self._timeout = 0.0
        self._unless: Condition | None = None

    async def send(self, request: bytes, timeout: float) -> None:
        self.is_reusable = False
        # A peer that refuses a large body may close the connection, but has sent its reason.
        with suppress(ConnectionError):
            await self.stream.write(request, timeout)

    async def receive(self, timeout: float, unless: Condition | None = None) -> Response:
        """Reads a response. Raises TimeoutError after `timeout` seconds of silence, and Interrupted once `unless` is true."""
        is_persistent, status, headers = await self.receive_head(timeout, unless)

        if b"chunked" in headers.get(b"transfer-encoding", b"").lower():
            body = await self._read_chunks()
        elif status in (204, 304):
            body = b""
        elif b"content-length" in headers:
            body = await self.read_exactly(_number(headers[b"content-length"], 10))
        else:
            while await self._fill():
                pass
            return Response(status, headers, bytes(self._buffer))

        self.is_reusable = is_persistent and not self._buffer
        self.idle_since = time.monotonic()
        return Response(status, headers, body)

    async def receive_head(self, timeout: float, unless: Condition | None = None) -> tuple[bool, int, dict[bytes, bytes]]:
        """Returns whether the connection stays open, the status, and the headers with names in lower case."""
        self._timeout = timeout
        self._unless = unless

        while True:
            first, *lines = (await self._read_until(b"\r\n\r\n")).split(b"\r\n")
            if not first.startswith(b"HTTP/1."):
                raise ConnectionError(f"the response is not HTTP, but begins with {first[:40]!r}")
            status = _number(first[9:12], 10)
            if status >= 200:
                break

        # A response that has begun is read to its end.
        self._unless = None
        headers = {}
        for line in lines:
            name, _, value = line.partition(b":")
            headers[name.lower()] = value.strip()

        is_persistent = first.startswith(b"HTTP/1.1") and b"close" not in headers.get(b"connection", b"").lower()
        return is_persistent, status, headers

    async def read_exactly(self, count: int, timeout: float | None = None) -> bytes:
        self._timeout = timeout or self._timeout
        while len(self._buffer) < count:
            if not await self._fill():
                raise ConnectionError("the connection closed within the response")

        data = bytes(self._buffer[:count])
        del self._buffer[:count]
        return data

    async def _read_chunks(self) -> bytes:
        chunks = []
        while size := _number((await self._read_until(b"\r\n")).partition(b";")[0].strip(), 16):
            chunks.append(await self.read_exactly(size))
            await self.read_exactly(2)

        # Skip the trailers.
        while await self._read_until(b"\r\n"):
            pass
        return b"".join(chunks)

    async def _read_until(self, separator: bytes) -> bytes:
        while (end := self._buffer.find(separator)) < 0:
            if len(self._buffer) > HEAD_BYTES_MAX:
                raise ConnectionError("the response is not HTTP")
            if not await self._fill():
                raise ConnectionError("the connection closed without a complete response")

        data = bytes(self._buffer[:end])
        del self._buffer[: end + len(separator)]
        return data

    async def _fill(self) -> bool:
        """Waits for more bytes. Returns False at the end of the input."""
        deadline = time.monotonic() + self._timeout
        wait = min(self._timeout, CHECK_INTERVAL) if self._unless else self._timeout

        while (data := await self.stream.read(wait)) is None:
            if self._unless and self._unless():
                raise Interrupted
            if time.monotonic() >= deadline:
                raise TimeoutError(f"no response within {self._timeout:g} s")

        self._buffer += data
        return bool(data)


def _number(text: bytes, base: int) -> int:
    with suppress(ValueError):
        if text.isalnum():
            return int(text, base)
    raise ConnectionError(f"the response is not HTTP: {text[:40]!r} is no number")
