"""The idle connections of one process or event loop."""

import time
from collections import defaultdict

from ._http import Connection

# The idle connections that are kept for each node. Those in use have no limit, because each waiting poll holds one.
IDLE_MAX = 64
# The seconds after which an idle connection is not used again. A firewall may have dropped it silently.
IDLE_TIMEOUT = 15.0


class Pool:
    """Needs no lock, because each step on a list is atomic."""

    def __init__(self) -> None:
        self._idle: defaultdict[str, list[Connection]] = defaultdict(list)
        self._is_closed = False

    def take(self, url: str) -> Connection | None:
        while connection := _pop(self._idle[url]):
            if time.monotonic() - connection.idle_since < IDLE_TIMEOUT and connection.stream.is_quiet():
                return connection
            connection.stream.close()
        return None

    def give_back(self, url: str, connection: Connection) -> None:
        idle = self._idle[url]
        if connection.is_reusable and len(idle) < IDLE_MAX and not self._is_closed:
            idle.append(connection)
        else:
            connection.stream.close()

    def close(self) -> None:
        self._is_closed = True
        for idle in list(self._idle.values()):
            while connection := _pop(idle):
                connection.stream.close()


def _pop(connections: list[Connection]) -> Connection | None:
    try:
        return connections.pop()
    except IndexError:
        return None
