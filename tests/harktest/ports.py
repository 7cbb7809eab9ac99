"""Free ports."""

import fcntl
import itertools
import socket
import tempfile
import threading
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from .waiting import Failure

_ports_lock = threading.Lock()


def free_address() -> str:
    """Returns a loopback address that no other test uses, even while its process is down."""
    with _ports_lock:
        return f"127.0.0.1:{next(_ports)}"


def _free_ports() -> Iterator[int]:
    """Locks a block of ports, in the same way as crates/testing/test-support/src/port.rs."""
    for block in range(20):
        with (Path(tempfile.gettempdir()) / f"hark-test-ports-{block}").open("a") as lock, suppress(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            yield from filter(_is_free, itertools.islice(itertools.count(20_000 + 600 * block), 600))
    raise Failure("no block of ports is free")


def _is_free(port: int) -> bool:
    with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp, suppress(OSError):
        tcp.bind(("127.0.0.1", port))
        udp.bind(("127.0.0.1", port))
        return True
    return False


_ports = _free_ports()
