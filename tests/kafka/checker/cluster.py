"""A cluster of three Hark nodes."""

import json
import os
import signal
import subprocess
import urllib.error
import urllib.request
from http.client import HTTPException
from pathlib import Path
from typing import Any

import processes
from processes import Command, free_address, run
from waiting import DEADLINE, Failure, NotYet, eventually, expect, until

_opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def request(
    address: str,
    target: str,
    body: object = None,
    *,
    method: str | None = None,
    token: str | None = None,
    media_type: str = "application/json",
) -> bytes:
    headers = {"content-type": media_type} | ({"authorization": f"Bearer {token}"} if token else {})
    data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    try:
        with _opener.open(
            urllib.request.Request(f"http://{address}{target}", data, headers, method=method), timeout=DEADLINE
        ) as it:
            return bytes(it.read())
    except urllib.error.HTTPError as error:
        raise NotYet(f"{address}{target}: {error.code} {error.read().decode()}") from None
    except (OSError, HTTPException) as error:
        raise NotYet(f"{address}{target}: {error}") from None


class Node:
    process: "subprocess.Popen[str]"

    def __init__(self, program: Path, data: Path) -> None:
        self.program = program
        self.data = data
        self.address = free_address()
        self.peer_address = free_address()
        self.wrapper: Command = []
        self.options: Command = []
        # The node's admin.token, once the cluster has users.
        self.token: str | None = None

    def start(self) -> None:
        addresses = ["--http", self.address, "--peer-address", self.peer_address]
        command = [*self.wrapper, self.program, "serve", "--data", self.data, *addresses, *self.options]
        self.process = processes.start(command, self.data.with_suffix(".log"))

    def stop(self) -> None:
        processes.stop(self.process)

    def signal(self, number: signal.Signals) -> None:
        self.process.send_signal(number)
        if number == signal.SIGSTOP and self.process.returncode is None:
            # On a busy machine, the threads of a process run on for many milliseconds.
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def get_bytes(self, target: str) -> bytes:
        if self.process.poll() is not None:
            raise Failure(f"{self.data.name} has exited with {self.process.returncode}")
        return request(self.address, target, token=self.token)

    def get(self, target: str) -> Any:
        return json.loads(self.get_bytes(target))

    def topics(self) -> list[str]:
        return list(self.get("/topic-names")["topics"])

    def alive(self) -> int:
        return sum(node["liveness"] == "alive" and not node["fenced"] for node in self.get("/status")["nodes"])


class Cluster:
    def __init__(self, program: Path, directory: Path, name: str) -> None:
        self.nodes = [Node(program, directory / f"{name}-{n}") for n in range(3)]

    @property
    def servers(self) -> str:
        return ",".join(node.address for node in self.nodes)

    def start(self, *options: str | Path) -> "Cluster":
        peers = ",".join(node.peer_address for node in self.nodes)
        for n, node in enumerate(self.nodes):
            node.options = ["--id", f"0d{n}", "--peers", peers, *options]
            node.start()
        self.wait_until_healthy()
        return self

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
