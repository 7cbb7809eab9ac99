"""Clusters of three nodes, and of one."""

import json
from pathlib import Path
from typing import Any, Self

from .node import Node
from .processes import Command, run
from .waiting import eventually, expect, until


class Cluster:
    def __init__(self, program: Path, directory: Path, name: str) -> None:
        self.nodes = [Node(program, directory / f"{name}-{n}") for n in range(3)]

    @property
    def servers(self) -> str:
        return ",".join(node.address for node in self.nodes)

    def start(self, *options: str | Path) -> Self:
        peers = ",".join(node.peer_address for node in self.nodes)
        for n, node in enumerate(self.nodes):
            node.options = ["--id", f"0d{n}", "--peers", peers, *options]
            node.start()
        self.wait_until_healthy()
        return self

    def kill(self) -> None:
        for node in self.nodes:
            node.kill()

    def wait_until_healthy(self) -> None:
        """Waits until the cluster can lose a node."""

        def check() -> None:
            for node in self.nodes:
                status = node.get("/status")
                members = [(it["liveness"], it["role"], it["fenced"]) for it in status["nodes"] if "edge" not in it]
                expect((members, status["voters_changing"]), ([("alive", "voter", False)] * 3, False), "members")
                node.get("/readyz?in_sync=true")

        eventually(check)

    def command(self, *arguments: str) -> Command:
        """Returns a `hark` command with all rights, for the first node that runs."""
        node = next((it for it in self.nodes if it.process.poll() is None), self.nodes[0])
        login = [f"--token-file={node.data}/admin.token"] if node.token else []
        return [node.program, "--server", node.address, *login, *arguments]

    def hark(self, *arguments: str, text: str = "") -> str:
        return run(self.command(*arguments), text)

    def change(self, *arguments: str) -> None:
        """Runs an idempotent command until it succeeds. It can fail while the nodes elect a controller."""
        eventually(lambda: self.hark(*arguments))

    def create_topic(self, topic: str, partitions: int | None = None, mode: str = "leader") -> str:
        arguments = ["topic", "create", topic, "--mode", mode, *([f"--partitions={partitions}"] if partitions else [])]
        # An attempt that fails during an election may still take effect.
        eventually(lambda: topic in self.nodes[0].topics() or self.hark(*arguments))
        self.wait_for_topic(topic)
        return topic

    def wait_for_topic(self, topic: str) -> None:
        until(f"all nodes know {topic}", lambda: all(topic in node.topics() for node in self.nodes))

    def records(self, topic: str) -> list[Any]:
        """Reads the whole topic over HTTP."""
        return [json.loads(line) for line in self.hark("sub", topic, "--from=earliest", "--until=end", "--json").splitlines()]

    def metric(self, series: str) -> float:
        """Returns the sum of a series over all nodes."""
        lines = (line.rpartition(" ") for node in self.nodes for line in node.get_bytes("/metrics").decode().splitlines())
        return sum(float(value) for name, _, value in lines if name == series)

    def group(self, name: str) -> Any:
        return self.nodes[0].get(f"/admin/groups/{name}")

    def wait_for_members(self, name: str, members: int, partitions: int) -> Any:
        """Waits until each member has a share and the shares cover all partitions. Returns the group's description."""

        def check() -> Any:
            group = self.group(name)
            shares = [[n for share in member["assignment"].values() for n in share] for member in group["members"]]
            assigned = sorted(n for share in shares for n in share)
            actual = (group["state"], [bool(share) for share in shares], assigned)
            expect(actual, ("stable", [True] * members, list(range(partitions))), f"group {name}")
            return group

        return eventually(check)


class SingleNode(Cluster):
    def __init__(self, program: Path, directory: Path, name: str) -> None:
        self.node = Node(program, directory / name)
        self.nodes = [self.node]
        self.address = self.node.address

    def start(self, *options: str | Path) -> Self:
        self.node.options = ["--failure-timeout=10s", *options]
        self.restart()
        return self

    def restart(self) -> None:
        self.node.start()
        self.wait_until_healthy()

    def wait_until_healthy(self) -> None:
        eventually(lambda: self.node.get_bytes("/readyz"))
