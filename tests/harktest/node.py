"""One node as a process."""

import json
import os
import signal
import subprocess
from pathlib import Path
from typing import Any

from . import processes
from .http import request
from .ports import free_address
from .processes import Command
from .waiting import Failure


class Node:
    process: subprocess.Popen[str]

    def __init__(self, program: Path, data: Path) -> None:
        self.program = program
        self.data = data
        self.log = data.with_suffix(".log")
        self.address = free_address()
        self.peer_address = free_address()
        self.wrapper: Command = []
        self.options: Command = []
        # The node's admin.token, once the cluster has users.
        self.token: str | None = None

    def start(self) -> None:
        addresses = ["--http", self.address, "--peer-address", self.peer_address]
        command = [*self.wrapper, self.program, "serve", "--data", self.data, *addresses, *self.options]
        self.process = processes.start(command, self.log)

    def stop(self) -> None:
        processes.stop(self.process)

    def kill(self) -> None:
        """Ends the node at once, if it was ever started."""
        if hasattr(self, "process"):
            processes.kill(self.process)

    def signal(self, number: signal.Signals) -> None:
        self.process.send_signal(number)
        if number == signal.SIGSTOP and self.process.returncode is None:
            # On a busy machine, the threads of a process run on for many milliseconds.
            os.waitid(os.P_PID, self.process.pid, os.WSTOPPED | os.WEXITED | os.WNOWAIT)

    def check_alive(self) -> None:
        if self.process.poll() is not None:
            raise Failure(f"{self.data.name} has exited with {self.process.returncode}")

    def use_admin_token(self) -> str:
        """Gives all rights to the later requests and commands of the scenario. Returns the token."""
        self.token = (self.data / "admin.token").read_text().strip()
        return self.token

    def get_bytes(self, target: str) -> bytes:
        self.check_alive()
        return request(self.address, target, token=self.token)

    def get(self, target: str) -> Any:
        return json.loads(self.get_bytes(target))

    def topics(self) -> list[str]:
        return list(self.get("/topic-names")["topics"])

    def alive(self) -> int:
        return sum(node["liveness"] == "alive" and not node["fenced"] for node in self.get("/status")["nodes"])
