"""The servers that scenarios run against."""

import ssl
from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path
from typing import Any, Self, TypeVar

import processes
from cluster import Cluster, Node
from processes import free_address, run
from waiting import eventually
from world import complete

T = TypeVar("T")

# The user that has a client certificate.
CERTIFIED_USER = "certified"


class Skipped(Exception):
    """The scenario needs Hark, but runs against another broker."""


class SingleNode(Cluster):
    def __init__(self, program: Path, directory: Path, name: str) -> None:
        self.node = Node(program, directory / name)
        self.nodes = [self.node]
        self.address = self.node.address

    def start(self, *options: str | Path) -> Self:
        self.node.options = ["--failure-timeout=10s", *options]
        self.restart()
        return self

    def kill(self) -> None:
        processes.kill(self.node.process)

    def restart(self) -> None:
        self.node.start()
        self.wait_until_healthy()

    def wait_until_healthy(self) -> None:
        eventually(lambda: self.node.get_bytes("/readyz"))


class Servers:
    """The servers that scenarios share. Each starts when a scenario first needs it."""

    def __init__(self, target: str, websocket: str | None, directory: Path) -> None:
        self.directory = directory
        self._target = target
        self._websocket = websocket
        self._shared: dict[str, Future[Any]] = {}

    @property
    def is_hark(self) -> bool:
        return not self._target.startswith("mqtt://")

    @property
    def program(self) -> Path:
        if not self.is_hark:
            raise Skipped
        return Path(self._target).resolve()

    @property
    def address(self) -> str:
        return self.open.address if self.is_hark else self._target.removeprefix("mqtt://")

    @property
    def websocket_address(self) -> str:
        return self._websocket or self.open.address

    @property
    def mqtt_only_address(self) -> str:
        """The address in `--mqtt`. The client port takes a first byte other than CONNECT's for another protocol."""
        return str(self.open.node.options[-1]) if self.is_hark else self.address

    @property
    def open(self) -> SingleNode:
        """A node with TLS and without users."""
        return self._once("open", lambda: self._start_with_tls("open", "--mqtt", free_address()))

    @property
    def secured(self) -> SingleNode:
        """A node on which each user may use the names below devices/USER."""

        def start() -> SingleNode:
            server = self._start_with_tls("secured", f"--tls-client-ca={self.authority}")
            server.node.token = (server.node.data / "admin.token").read_text().strip()
            server.hark("user", "add", CERTIFIED_USER, "--no-password")
            server.hark("acl", "allow", "*", "read,write", "--mqtt", "devices/{user}/#")
            return server

        return self._once("secured", start)

    @property
    def authority(self) -> Path:
        def create() -> Path:
            directory = self.directory / "certificates"
            run([self.program, "init", "--hosts=127.0.0.1", f"--users={CERTIFIED_USER}", "--dir", directory])
            return directory / "ca.crt"

        return self._once("authority", create)

    def tls(self, *, certified: bool = False) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.authority)
        if certified:
            files = self.authority.parent / f"client-{CERTIFIED_USER}"
            context.load_cert_chain(files / "client.crt", files / "client.key")
        return context

    def _start_with_tls(self, name: str, *options: str) -> SingleNode:
        files = self.authority.parent / "server-127.0.0.1"
        server = SingleNode(self.program, self.directory, name)
        return server.start(f"--tls-cert={files}/server.crt", f"--tls-key={files}/server.key", *options)

    def _once(self, name: str, create: Callable[[], T]) -> T:
        own: Future[T] = Future()
        future: Future[T] = self._shared.setdefault(name, own)
        if future is own:
            complete(own, create)
        return future.result()
