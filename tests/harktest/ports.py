"""Free ports."""

import fcntl
import socket
import tempfile
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from .waiting import Failure

FIRST_PORT = 20_000
BLOCKS = 20
BLOCK_SIZE = 600

_ports_lock = threading.Lock()


def free_address() -> str:
    """Returns a loopback address that no other test uses, even while its process is down."""
    with _ports_lock:
        return f"127.0.0.1:{next(_ports)}"


def _free_ports() -> Iterator[int]:
    """Yields the free ports of all blocks, and then starts again. By then, the scenarios with the first ports have long ended."""
    while True:
        found = 0
        for block in range(BLOCKS):
            for port in _free_ports_of(block):
                found += 1
                yield port
        if not found:
            raise Failure("no block of ports is free")


def _free_ports_of(block: int) -> Iterator[int]:
    """Locks the block while it yields, in the same way as crates/testing/test-support/src/port.rs."""
    first = FIRST_PORT + BLOCK_SIZE * block
    with (Path(tempfile.gettempdir()) / f"hark-test-ports-{block}").open("a") as lock, suppress(BlockingIOError):
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        yield from filter(_is_free, range(first, first + BLOCK_SIZE))


def _is_free(port: int) -> bool:
    with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp, suppress(OSError):
        tcp.bind(("127.0.0.1", port))
        udp.bind(("127.0.0.1", port))
        return True
    return False


_ports = _free_ports()
