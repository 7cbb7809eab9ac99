"""A private network whose links can be cut: one namespace for each node, joined by a bridge. Needs Linux and root."""

import atexit
import itertools
import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from typing import Self

from tests.harktest.node import Node
from tests.harktest.processes import run

# Frames sent to this address are silently dropped.
UNUSED_MAC = "02:00:00:00:00:00"

_numbers = itertools.count()


class Network:
    def __init__(self, nodes: list[Node]) -> None:
        self._nodes = nodes
        number = next(_numbers)
        self._name = f"kf{os.getpid()}-{number}"
        self._subnet = f"10.{218 + number}.{os.getpid() % 251}"
        self._cleanup = ExitStack()

    def __enter__(self) -> Self:
        """Moves the stopped nodes into the network."""
        # Clients outlive the network, and keep reconnecting. Without this route, their packets would leave the machine.
        fallback = f"unreachable {self._subnet}.0/24 metric 1000"
        ip(f"route replace {fallback}")
        atexit.register(ip, f"route del {fallback}")

        with ExitStack() as cleanup:
            # In the host's namespace, the firewall might drop bridged traffic.
            hub, host = f"{self._name}b", f"{self._name}h"
            for namespace in hub, *(f"{self._name}n{n}" for n in range(len(self._nodes))):
                ip(f"netns add {namespace}")
                cleanup.callback(ip, f"netns del {namespace}")
            ip(f"-n {hub} link add bridge up type bridge")
            ip(f"link add {host} type veth peer name host netns {hub}")
            cleanup.callback(ip, f"link del {host}")
            ip(f"-n {hub} link set host master bridge up", f"addr add {self._subnet}.254/24 dev {host}", f"link set {host} up")
            for n, node in enumerate(self._nodes):
                namespace, address = f"{self._name}n{n}", f"{self._subnet}.{n + 1}"
                ip(
                    f"-n {hub} link add v{n} type veth peer name eth0 netns {namespace}",
                    f"-n {hub} link set v{n} master bridge up",
                )
                ip(*(f"-n {namespace} {it}" for it in (f"addr add {address}/24 dev eth0", "link set eth0 up", "link set lo up")))
                node.wrapper = ["ip", "netns", "exec", namespace]
                node.address, node.peer_address = f"{address}:7070", f"{address}:7946"
            self._cleanup = cleanup.pop_all()
        return self

    def __exit__(self, *error: object) -> None:
        self._cleanup.close()

    @contextmanager
    def isolated(self, node: Node) -> Iterator[None]:
        """Drops all traffic between this node and the other nodes."""
        cut = self._nodes.index(node)
        links = [pair for other in range(len(self._nodes)) if other != cut for pair in ((cut, other), (other, cut))]
        for source, target in links:
            ip(f"-n {self._name}n{source} neigh replace {self._subnet}.{target + 1} lladdr {UNUSED_MAC} dev eth0 nud permanent")
        yield
        for source, target in links:
            ip(f"-n {self._name}n{source} neigh del {self._subnet}.{target + 1} dev eth0")


def ip(*commands: str) -> None:
    for command in commands:
        run(["ip", *command.split()])
