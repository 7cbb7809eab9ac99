"""A node with 512 MiB, and a light client that must not notice the flood."""

import re
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from tests.harktest.node import Node
from tests.harktest.processes import Command
from tests.harktest.waiting import Failure, expect, until

from .connection import Connection, http_request

MIB = 1 << 20
# The longest time for a refusal, or for the light client's publish and read. It allows for a busy machine.
QUICK_S = 5


class LimitedNode(Node):
    """Sends its requests over raw connections, as the floods do."""

    def __init__(self, program: Path, directory: Path, wrapper: Command, options: Command) -> None:
        super().__init__(program, directory / "node")
        self.wrapper = wrapper
        self.options = [*options, "--rebalance-delay", "1ms", "--trusted-proxy", "127.0.0.1"]
        # Other nodes, which end with the scenario.
        self.peers: list[Node] = []
        self.peak_bytes = 0
        # The headers with which `connect` logs in.
        self.login: list[str] = []

    def start(self) -> None:
        super().start()
        until("the node is ready", self.is_ready)
        expect(self.metric('hark_memory_max_bytes{for="groups"}'), 64 * MIB, "the budget for groups")

    def kill(self) -> None:
        self.measure()
        super().kill()

    def measure(self) -> None:
        """Updates the peak resident memory. The cgroup's own peak would include the page cache."""
        with suppress(OSError):
            if peak := re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{self.process.pid}/status").read_text()):
                self.peak_bytes = max(self.peak_bytes, int(peak[1]) * 1024)

    def connect(self) -> Connection:
        connection = Connection(self.address)
        connection.headers = list(self.login)
        return connection

    def get(self, path: str) -> Any:
        with self.connect() as connection:
            return connection.get(path)

    def post(self, path: str, **fields: object) -> Any:
        with self.connect() as connection:
            return connection.post(path, **fields)

    def http(self, request: bytes) -> bytes:
        with self.connect() as connection:
            return connection.http(request)

    def metric(self, name: str) -> int:
        """Returns one series, or for a name without labels the sum of all its series."""
        text = self.http(http_request("GET", "/metrics")).decode()
        if not (values := re.findall(rf"^{re.escape(name)}(?:{{.*}})? (\S+)$", text, re.MULTILINE)):
            raise Failure(f"there is no metric {name}")
        return round(sum(map(float, values)))

    def is_ready(self) -> bool:
        self.measure()
        self.check_alive()
        with suppress(OSError, Failure):
            self.http(http_request("GET", "/readyz"))
            return True
        return False


class LightClient:
    """Publishes a message and reads it back, ten times a second."""

    def __init__(self, node: LimitedNode) -> None:
        self.node = node
        self.count = 0
        self.slowest_s = 0.0
        self._error: Exception | None = None
        self._stopped = threading.Event()

    @contextmanager
    def running(self) -> Iterator[None]:
        self._round_trip()
        thread = threading.Thread(target=self._run, daemon=True)
        thread.start()
        try:
            yield
        finally:
            self._stopped.set()
            thread.join()
        if self._error:
            raise Failure(f"the light client failed: {self._error}")

    def check_after_restart(self) -> None:
        expect(self.node.get("/admin/topics/light")["records"], self.count, "the light client's messages")
        self._round_trip()

    def _run(self) -> None:
        try:
            while not self._stopped.wait(0.1):
                self.node.measure()
                started = time.monotonic()
                self._round_trip()
                self.slowest_s = max(self.slowest_s, time.monotonic() - started)
        except (OSError, Failure) as error:
            self._error = error

    def _round_trip(self) -> None:
        with self.node.connect() as connection:
            offset = connection.post("/publish", topic="light", message=str(self.count))["offset"]
            records = connection.get(f"/poll?topic=light&from={offset}")["records"]
        expect([it["message"] for it in records], [str(self.count)], "the light client's read")
        self.count += 1
