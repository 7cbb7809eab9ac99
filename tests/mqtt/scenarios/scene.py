"""The suite of the MQTT door, and the names, clients and processes of a scenario that runs."""

import itertools
import secrets
import subprocess
import threading
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

from tests.harktest import processes
from tests.harktest.cluster import Cluster, SingleNode
from tests.harktest.mqtt import packets
from tests.harktest.mqtt.device import Device
from tests.harktest.mqtt.packets import V5, V31, V311, Kind
from tests.harktest.mqtt.transports import Stream
from tests.harktest.processes import Command
from tests.harktest.suite import Suite
from tests.harktest.waiting import expect

from .servers import Servers

BOTH = (V311, V5)
ALL = (V31, V311, V5)
VERSION_NAMES = {V31: "3.1", V311: "3.1.1", V5: "5"}

# Even idle nodes need processor time, so more clusters at once would only take longer.
CLUSTER_SLOTS = threading.Semaphore(5)

SUITE = Suite(
    "mqtt",
    Servers,
    at_once=16,
    longest_first=["sites", "states", "outages", "convergence", "monitoring", "backups", "crashes", "wills", "sessions"],
)


def scenario[F: Callable[..., None]](
    group: str, *versions: int, label: str = "", slow: bool = False, **arguments: object
) -> Callable[[F], F]:
    """Declares a function that takes a `Scene` and these arguments, once for each version of the protocol.

    Without versions, its clients use version 5. The group becomes a mark of pytest. The scenario's name shows the label, or
    else the arguments.
    """
    label = label or "-".join(map(str, arguments.values()))
    marks = [group, "slow"] if slow else [group]

    def declare(function: F) -> F:
        for version in versions or [V5]:
            labels = [label, VERSION_NAMES[version] if versions else ""]
            name = "-".join(filter(None, [function.__name__, *labels]))
            SUITE.add(function, partial(_run, partial(function, **arguments), name, version), *labels, marks=marks)
        return function

    return declare


def _run(body: Callable[[Scene], None], name: str, version: int, servers: Servers) -> None:
    with Scene(servers, name, version) as scene:
        body(scene)


class Scene(ExitStack):
    def __init__(self, servers: Servers, name: str, version: int) -> None:
        super().__init__()
        self.servers = servers
        self.version = version
        # Begins the scenario's topic names and client ids, so that scenarios and runs can share a server.
        self.prefix = f"t{secrets.token_hex(5)}"
        # The server of new clients, if it is not the shared one.
        self.address: str | None = None
        self._label = name.replace(".", "")
        self._numbers = itertools.count()

    def name(self, levels: str = "a") -> str:
        return f"{self.prefix}/{levels}"

    def new_id(self) -> str:
        return f"{self.prefix}n{next(self._numbers)}"

    def open(self, client_id: str | None = None, *, version: int = 0, at: str | Stream | None = None) -> Device:
        """Returns a client that has not sent CONNECT."""
        stream = at if isinstance(at, Stream) else Stream(at or self.address or self.servers.address)
        self.callback(stream.close)
        return Device(stream, version or self.version, self.new_id() if client_id is None else client_id)

    def try_connect(
        self, client_id: str | None = None, *, version: int = 0, at: str | Stream | None = None, **options: Any
    ) -> Device:
        device = self.open(client_id, version=version, at=at)
        device.send(packets.connect(version or self.version, device.id, **options))
        device.connack = device.take(Kind.CONNACK)
        expect(device.pending, [], "packets before CONNACK (MQTT-3.2.0-1)")
        return device

    def connect(self, client_id: str | None = None, *, present: bool = False, **options: Any) -> Device:
        device = self.try_connect(client_id, **options)
        expect(device.connack.reason, 0, f"the reason in {device.connack}")
        # Version 3.1 has no such flag.
        if device.version != V31:
            expect(device.connack.session_present, present, f"Session Present for {device.id}")
        return device

    def persistent(self, client_id: str | None = None, **options: Any) -> Device:
        """Connects with a session that outlasts the connection."""
        options.setdefault("session_expiry", 3600)
        return self.connect(client_id, clean=False, **options)

    def resume(self, device: Device, **options: Any) -> Device:
        return self.persistent(device.id, present=True, version=device.version, **options)

    def subscriber(self, levels: str = "#", options: int = 1) -> Device:
        return self.connect().subscribe(self.name(levels), options)

    def own_node(self, *options: str, role: str = "node", wrapper: Command = ()) -> SingleNode:
        """Starts a node for this scenario alone. New clients connect to it."""
        server = self.servers.new_node(f"{self._label}-{role}")
        server.node.wrapper = wrapper
        self.callback(server.kill)
        self.address = server.address
        return server.start(*options)

    def own_cluster(self, *options: str) -> Cluster:
        """Starts three nodes for this scenario alone. New clients connect to the first. Call it only once."""
        self.enter_context(CLUSTER_SLOTS)
        cluster = self.servers.new_cluster(self._label)
        self.callback(cluster.kill)
        self.address = cluster.nodes[0].address
        return cluster.start(*options)

    def file(self, suffix: str) -> Path:
        return self.servers.directory / f"{self._label}{suffix}"

    def start(self, command: Command) -> subprocess.Popen[str]:
        """Starts a program whose output goes to `file(".log")`."""
        process = processes.start(command, self.file(".log"))
        self.callback(processes.kill, process)
        return process
