"""TLS on top of any stream. It therefore works in both runtimes, and inside the TLS of a proxy."""

import ssl
import time

from ._sockets import READ_BYTES, Stream


class TlsStream:
    def __init__(self, stream: Stream, context: ssl.SSLContext, host: str) -> None:
        self._stream = stream
        self._received = ssl.MemoryBIO()
        self._unsent = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._received, self._unsent, server_hostname=host)

    async def handshake(self, timeout: float) -> None:
        while True:
            try:
                self._tls.do_handshake()
            except ssl.SSLWantReadError:
                await self._stream.write(self._unsent.read(), timeout)
            else:
                return await self._stream.write(self._unsent.read(), timeout)

            data = await self._stream.read(timeout)
            if not data:
                raise ConnectionError("the TLS handshake timed out" if data is None else "closed during the TLS handshake")
            self._received.write(data)

    async def write(self, data: bytes, timeout: float) -> None:
        self._tls.write(data)
        await self._stream.write(self._unsent.read(), timeout)

    async def read(self, timeout: float) -> bytes | None:
        deadline = time.monotonic() + timeout
        while True:
            try:
                return self._tls.read(READ_BYTES)
            except ssl.SSLWantReadError:
                data = await self._stream.read(max(0.001, deadline - time.monotonic()))
            if not data:
                return data
            self._received.write(data)

    def half_close(self) -> None:
        self._stream.half_close()

    def is_quiet(self) -> bool:
        return not self._received.pending and self._stream.is_quiet()

    def close(self) -> None:
        self._stream.close()
