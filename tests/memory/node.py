"""A node with 512 MiB, and a light client that must not notice the flood."""

import os
import re
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import processes
from connection import Connection, http_request
from waiting import Failure, expect, until

MIB = 1 << 20
LIMIT_BYTES = 512 * MIB
# The equivalent under `ulimit -v`, which also counts memory that is only mapped; see docs/limits.md.
ADDRESS_SPACE_BYTES = 896 * MIB
# The longest time for a refusal, or for the light client's publish and read. It allows for a busy machine.
QUICK_S = 5


class Node:
    def __init__(self, program: Path, directory: Path, limit: str, options: list[str]) -> None:
        self.program = program
        self.address, self.peer_address = processes.free_address(), processes.free_address()
        # Other nodes, which end with the case.
        self.companions: list[subprocess.Popen[str]] = []
        self.log = directory / "log"
        self.peak_bytes = 0
        # The headers with which `connect` logs in.
        self.login: list[str] = []
        self._command = [
            *("sh", "-ec", f'ulimit -c 0; {limit}; exec "$0" "$@"', str(program), "serve", "--data", str(directory / "data")),
            *("--http", self.address, "--peer-address", self.peer_address, *options),
            *("--rebalance-delay", "1ms", "--trusted-proxy", "127.0.0.1"),
        ]

    def start(self) -> None:
        self.process = processes.start(self._command, self.log)
        until("the node is ready", self.is_ready)
        expect(self.metric('hark_memory_max_bytes{for="groups"}'), 64 * MIB, "the budget for groups")

    def kill(self) -> None:
        self.measure()
        processes.kill(self.process)

    def check_alive(self) -> None:
        if (status := self.process.poll()) is not None:
            raise Failure(f"the node died with status {status}")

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

    def __init__(self, node: Node) -> None:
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


@contextmanager
def memory_limit() -> Iterator[str]:
    """Yields the shell command that limits the shell's memory: with cgroup v1 or v2 if possible, else with `ulimit -v`."""
    for root, setting in [("/sys/fs/cgroup/memory", "memory.limit_in_bytes"), ("/sys/fs/cgroup", "memory.max")]:
        group = Path(root, f"hark-test-{os.getpid()}")
        try:
            if _create_cgroup(group, setting):
                yield f"echo $$ > {group}/cgroup.procs"
                return
        finally:
            with suppress(OSError):
                group.rmdir()
    yield f"ulimit -v {ADDRESS_SPACE_BYTES // 1024}"


def _create_cgroup(group: Path, setting: str) -> bool:
    with suppress(OSError):
        group.mkdir()
        # Unlike "w", this mode fails in an ordinary directory.
        with (group / setting).open("r+") as file:
            file.write(str(LIMIT_BYTES))
        return True
    return False
