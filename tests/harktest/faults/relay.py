"""A TCP proxy in front of one node, which disturbs chosen requests."""

import re
import socket
import sys
import threading
import time
from contextlib import suppress
from typing import Literal

from tests.harktest.ports import free_address

# `lose` drops the response, `vanish` then also refuses all connections, `hang` is silent from then on, `busy` sends 503, and
# `page` a proxy's page with status 200.
Fault = Literal["lose", "vanish", "hang", "busy", "page"]

RETRY_AFTER = 2
_BUSY_BODY = '{"error":{"code":"busy","message":"planned"}}'
_BUSY = (
    f"HTTP/1.1 503 Service Unavailable\r\nretry-after: {RETRY_AFTER}\r\ncontent-type: application/json\r\n"
    "access-control-allow-origin: *\r\naccess-control-expose-headers: retry-after\r\n"
    f"connection: close\r\ncontent-length: {len(_BUSY_BODY)}\r\n\r\n{_BUSY_BODY}"
).encode()
_PAGE = b"HTTP/1.1 200 OK\r\naccess-control-allow-origin: *\r\nconnection: close\r\ncontent-length: 6\r\n\r\n<html>"
_SUBSTITUTES = {"busy": _BUSY, "page": _PAGE}


class Relay:
    def __init__(self, target: str, fault: Fault, path: str, nth: int) -> None:
        """Applies the fault to the `nth` POST whose path matches."""
        self.address = free_address()
        # The times of the matching requests.
        self.matches: list[float] = []
        self._target = _split(target)
        self._fault = fault
        self._pattern = re.compile(f"POST ({path})[ ?]".encode())
        self._nth = nth
        self._bytes_left = sys.maxsize
        self.has_broken = False
        self._lock = threading.Lock()
        self._listener = socket.create_server(_split(self.address))
        self._sockets = [self._listener]
        threading.Thread(target=self._accept, daemon=True).start()

    @property
    def has_struck(self) -> bool:
        return len(self.matches) >= self._nth

    def strike(self) -> None:
        """Begins to hang without a matching request."""
        self._nth = 0

    def break_after(self, count: int) -> None:
        """Breaks one connection, once so many bytes of responses have passed."""
        self._bytes_left = count

    def close(self) -> None:
        _shut(*self._sockets)
        self._listener.close()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=[self._listener.accept()[0]], daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with suppress(OSError), client, socket.create_connection(self._target) as node:
            self._sockets.append(client)
            for it in client, node:
                it.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            is_doomed = threading.Event()
            threading.Thread(target=self._forward_responses, args=[node, client, is_doomed], daemon=True).start()
            try:
                while data := client.recv(1 << 16):
                    if self._strikes(data):
                        is_doomed.set()
                        if self._fault in _SUBSTITUTES:
                            client.sendall(_SUBSTITUTES[self._fault])
                    if not (self._fault in _SUBSTITUTES and is_doomed.is_set()):
                        node.sendall(data)
            finally:
                _shut(node)

    def _strikes(self, data: bytes) -> bool:
        if not self._pattern.match(data):
            return False
        with self._lock:
            self.matches.append(time.monotonic())
            return len(self.matches) == self._nth

    def _forward_responses(self, node: socket.socket, client: socket.socket, is_doomed: threading.Event) -> None:
        with suppress(OSError):
            while data := node.recv(1 << 16):
                if self._fault == "hang" and self.has_struck:
                    return
                if is_doomed.is_set():
                    if self._fault == "vanish":
                        self.close()
                    break
                client.sendall(data[: self._bytes_left])
                self._bytes_left -= len(data)
                if self._bytes_left < 0:
                    self._bytes_left = sys.maxsize
                    self.has_broken = True
                    break
        _shut(client)


def _split(address: str) -> tuple[str, int]:
    host, port = address.split(":")
    return host, int(port)


def _shut(*sockets: socket.socket) -> None:
    for it in sockets:
        with suppress(OSError):
            it.shutdown(socket.SHUT_RDWR)
