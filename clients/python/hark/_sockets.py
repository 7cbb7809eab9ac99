"""TCP connections for blocking code and for asyncio, behind one interface."""

import asyncio
import socket
from contextlib import suppress
from typing import Protocol, cast

READ_BYTES = 64 << 10


class Stream(Protocol):
    """A connection. Its methods raise OSError if it fails."""

    async def write(self, data: bytes, timeout: float) -> None:
        """Sends all of the data. Raises TimeoutError if the peer accepts nothing for `timeout` seconds."""

    async def read(self, timeout: float) -> bytes | None:
        """Returns the next bytes, which are empty at the end of the input. Returns None after `timeout` seconds."""

    def half_close(self) -> None: ...

    def is_quiet(self) -> bool:
        """Returns whether the peer has neither sent anything nor closed the connection."""

    def close(self) -> None: ...


class BlockingStream:
    def __init__(self, connected: socket.socket) -> None:
        self._socket = connected

    @staticmethod
    async def connect(host: str, port: int, timeout: float) -> Stream:
        connected = socket.create_connection((host, port), timeout)
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return BlockingStream(connected)

    async def write(self, data: bytes, timeout: float) -> None:
        self._socket.settimeout(timeout)
        # The timeout of `sendall` would apply to the whole upload.
        rest = memoryview(data)
        while rest:
            rest = rest[self._socket.send(rest) :]

    async def read(self, timeout: float) -> bytes | None:
        self._socket.settimeout(timeout)
        try:
            return self._socket.recv(READ_BYTES)
        except TimeoutError:
            return None

    def half_close(self) -> None:
        self._socket.shutdown(socket.SHUT_WR)

    def is_quiet(self) -> bool:
        self._socket.settimeout(0)
        try:
            self._socket.recv(1)
        except OSError as error:
            return isinstance(error, BlockingIOError)
        return False

    def close(self) -> None:
        self._socket.close()

    def __del__(self) -> None:
        # A client needs no closing, so its idle connections must not cause a ResourceWarning.
        self._socket.close()


class AsyncStream(asyncio.Protocol):
    """Uses the loop's transports directly, because `asyncio.StreamReader` needs a task for each timeout."""

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._chunks: list[bytes] = []
        self._has_ended = False
        self._error: Exception | None = None
        self._is_paused = False
        self._waiter: asyncio.Future[None] | None = None

    @staticmethod
    async def connect(host: str, port: int, timeout: float) -> Stream:
        async with asyncio.timeout(timeout):
            _, stream = await asyncio.get_running_loop().create_connection(AsyncStream, host, port)
        return stream

    async def write(self, data: bytes, timeout: float) -> None:
        if self._has_ended:
            raise ConnectionResetError("the connection is closed")
        self._transport.write(data)

        while self._is_paused and not (self._chunks or self._has_ended):
            unsent = self._transport.get_write_buffer_size()
            await self._wait(timeout)
            if self._is_paused and not self._chunks and self._transport.get_write_buffer_size() == unsent:
                raise TimeoutError("timed out")

    async def read(self, timeout: float) -> bytes | None:
        if not (self._chunks or self._has_ended):
            await self._wait(timeout)

        if self._chunks:
            data = b"".join(self._chunks)
            self._chunks.clear()
            return data
        if self._error:
            raise self._error
        return b"" if self._has_ended else None

    def half_close(self) -> None:
        if not self._has_ended:
            self._transport.write_eof()

    def is_quiet(self) -> bool:
        return not (self._chunks or self._has_ended or self._is_paused)

    def close(self) -> None:
        # This fails if the loop is closed. The garbage collector then closes the socket.
        with suppress(RuntimeError):
            self._transport.abort()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)

    def data_received(self, data: bytes) -> None:
        self._chunks.append(data)
        self._wake()

    def eof_received(self) -> None:
        self.connection_lost(None)

    def connection_lost(self, error: Exception | None) -> None:
        self._has_ended = True
        self._error = error
        self._wake()

    def pause_writing(self) -> None:
        self._is_paused = True

    def resume_writing(self) -> None:
        self._is_paused = False
        self._wake()

    async def _wait(self, timeout: float) -> None:
        self._waiter = self._loop.create_future()
        timer = self._loop.call_later(timeout, self._wake)
        try:
            await self._waiter
        finally:
            timer.cancel()

    def _wake(self) -> None:
        if self._waiter and not self._waiter.done():
            self._waiter.set_result(None)
