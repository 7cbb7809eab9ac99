"""The edge node. It joins at its first use, and is away while all hubs are paused."""

import itertools
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.harktest import processes
from tests.harktest.cluster import Cluster
from tests.harktest.node import Node
from tests.harktest.waiting import NotYet, eventually, expect, expect_none

from . import checks
from .devices import Newcomer
from .doors import TOPIC, call
from .model import Model

# In seconds. No request shows whether an edge node has copied the topic's past. If it lacks messages for this long while it is
# away, it returns to the hubs and tries again.
ATTEMPT = 3


class Edge:
    def __init__(self, hubs: Cluster, directory: Path, options: list[str]) -> None:
        self._hubs = hubs
        self.node = Node(hubs.nodes[0].program, directory / "edge")
        self.node.options = ["--edge", "--peers", ",".join(it.peer_address for it in hubs.nodes), *options]
        self.has_joined = False
        self.is_running = False
        # The mode that it knows while it is stopped, and whether the topic has changed since.
        self.mode_at_stop = ""
        self.has_missed_change = False

    def close(self) -> None:
        if self.is_running:
            self.node.kill()

    def start(self) -> None:
        if not self.is_running:
            self.node.start()
            self.has_joined = self.is_running = True
            eventually(lambda: self.node.get("/readyz"))

    def stop(self) -> None:
        self.node.stop()
        self.is_running = False

    def subscribe(self) -> None:
        eventually(lambda: call(self.node, "/subscribe", {"topic": TOPIC}))

    def until_sent(self) -> None:
        eventually(lambda: expect(self.node.get("/status")["unsent_messages"], 0, "unsent messages of the edge node"))

    @contextmanager
    def away(self) -> Iterator[None]:
        for hub in self._hubs.nodes:
            hub.signal(signal.SIGSTOP)
        try:
            yield
        finally:
            for hub in self._hubs.nodes:
                hub.signal(signal.SIGCONT)

    def serve_alone(self, model: Model, work: Callable[[], None], *, restarts: bool, has_mqtt: bool) -> None:
        """Goes away with the whole topic, and runs `work`, which publishes. Its readers must then have everything."""
        pauses = itertools.count()

        def attempt() -> None:
            # This also subscribes the node to the retained messages.
            checks.stored(model, self._hubs, self.node)
            checks.retained(model, self.node)
            # The node retries a copy once a second, so each attempt leaves it connected for a second longer.
            time.sleep(next(pauses))
            if restarts:
                self.stop()
            newcomer = Newcomer(self._hubs, self.node.data, model) if has_mqtt else None
            with self.away():
                self.start()
                try:
                    _briefly(lambda: self._check(model, newcomer))
                    work()
                    eventually(lambda: self._check(model, newcomer))
                finally:
                    if newcomer:
                        newcomer.close()

        eventually(attempt)

    def rejoin(self) -> None:
        """Follows the advice that the node gives after a restore of the hubs, and waits until it has uploaded its former data."""
        command = f"node recover --rejoin {self._hubs.nodes[0].get('/status')['cluster']}"
        eventually(lambda: expect(command in self.node.get("/status").get("reason", ""), True, "the edge node's advice"))
        self.stop()
        processes.run([self.node.program, *command.split(), "--data", self.node.data, "--yes"])
        self.start()
        eventually(lambda: expect_none(list(self.node.data.glob("former-*")), "former directories of the edge node"))

    def _check(self, model: Model, newcomer: Newcomer | None) -> None:
        try:
            checks.stored(model, self._hubs, self.node)
            checks.browse(model, self.node)
            checks.last_values(model, self.node)
            if newcomer:
                newcomer.advance(self.node)
                newcomer.check("a new subscriber", model)
        except NotYet as error:
            raise NotYet(f"on the edge node that is away, {error}") from None


def _briefly(check: Callable[[], None]) -> None:
    """Repeats the check while it raises NotYet, and passes that on after ATTEMPT."""
    deadline = time.monotonic() + ATTEMPT
    while time.monotonic() < deadline:
        with suppress(NotYet):
            return check()
        time.sleep(0.1)
    return check()
