"""The list of scenarios, and the names, clients and processes of one that runs."""

import itertools
import secrets
import subprocess
import threading
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import packets
import processes
from cluster import Cluster
from device import Device
from packets import V5, V31, V311, Kind
from processes import Command
from servers import Servers, SingleNode
from transports import Stream
from waiting import expect

BOTH = (V311, V5)
ALL = (V31, V311, V5)
VERSION_NAMES = {V31: "3.1", V311: "3.1.1", V5: "5"}

# Even idle nodes need processor time, so more clusters at once would only take longer.
CLUSTER_SLOTS = threading.Semaphore(5)

Body = Callable[["Scene"], None]


@dataclass
class Scenario:
    body: Body
    version: int
    slow: bool = False


SCENARIOS: dict[str, Scenario] = {}


def scenario(group: str, *versions: int, slow: bool = False) -> Callable[[Body], Body]:
    """Registers a function once for each version. Without versions, its clients use version 5."""

    def register(body: Body) -> Body:
        add(f"{group}/{body.__name__.replace('_', '-')}", body, *versions, slow=slow)
        return body

    return register


def add(name: str, body: Body, *versions: int, slow: bool = False) -> None:
    for version in versions or [V5]:
        SCENARIOS[f"{name}/{VERSION_NAMES[version]}" if versions else name] = Scenario(body, version, slow)


class Scene(ExitStack):
    def __init__(self, servers: Servers, name: str, version: int) -> None:
        super().__init__()
        self.servers = servers
        self.version = version
        # Begins the scenario's topic names and client ids, so that scenarios and runs can share a server.
        self.prefix = f"t{secrets.token_hex(5)}"
        # The server of new clients, if it is not the shared one.
        self.address: str | None = None
        self._label = name.replace("/", "-").replace(".", "")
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
        server = SingleNode(self.servers.program, self.servers.directory, f"{self._label}-{role}")
        server.node.wrapper = wrapper
        self.callback(_kill, server)
        self.address = server.address
        return server.start(*options)

    def own_cluster(self, *options: str) -> Cluster:
        """Starts three nodes for this scenario alone. New clients connect to the first. Call it only once."""
        self.enter_context(CLUSTER_SLOTS)
        cluster = Cluster(self.servers.program, self.servers.directory, self._label)
        self.callback(_kill, cluster)
        self.address = cluster.nodes[0].address
        return cluster.start(*options)

    def file(self, suffix: str) -> Path:
        return self.servers.directory / f"{self._label}{suffix}"

    def start(self, command: Command) -> "subprocess.Popen[str]":
        """Starts a program whose output goes to `file(".log")`."""
        process = processes.start(command, self.file(".log"))
        self.callback(processes.kill, process)
        return process


def _kill(cluster: Cluster) -> None:
    for node in cluster.nodes:
        if hasattr(node, "process"):
            processes.kill(node.process)
