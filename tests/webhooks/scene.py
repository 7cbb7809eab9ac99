"""The suite of webhooks, and the queues and workers of its scenarios, which share one node."""

import base64
import json
import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from tests.harktest.http import request
from tests.harktest.options import OPTIONS
from tests.harktest.suite import Suite
from tests.harktest.world import World

from .receiver import Receiver

SECRET = "whsec_" + base64.b64encode(os.urandom(24)).decode()

SUITE = Suite("webhooks", World, at_once=10)

Body = Callable[["Scene"], None]


def scenario(body: Body) -> Body:
    SUITE.add(body, lambda world: body(Scene(world)))
    return body


class Scene:
    def __init__(self, world: World) -> None:
        self._program = world.program
        self._address = world.once("node", lambda: world.new_node("node").start()).address
        self._environment = {"PATH": os.environ["PATH"], "HARK_SERVER": self._address, "HARK_WEBHOOK_SECRET": SECRET}

    def call(self, path: str, body: object = None) -> Any:
        return json.loads(request(self._address, path, body))

    def create(self, name: str, messages: list[dict[str, object]], **config: object) -> None:
        """Creates a topic with these messages, and a queue of the same name."""
        self.call("/admin/topics", {"name": name, "partitions": 1})
        for message in messages:
            self.call("/publish", {"topic": name, **message})
        self.call("/admin/groups", {"name": name, "kind": "queue", "topic": name, "config": {"retry_ms": 1, **config}})

    def failed(self, name: str) -> list[tuple[str, str]]:
        """Returns the message and the reason of each failed job."""
        messages = self.call(f"/admin/groups/{name}/messages?state=failed")["messages"]
        return [(it["record"]["message"], it["reason"]) for it in messages]

    def hark(self, *arguments: str, code: int = 0, **variables: str) -> str:
        """Runs a command, and returns its standard error, which must show no secret."""
        command = [str(self._program), *arguments]
        environment = self._environment | variables
        ran = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=OPTIONS.deadline, check=False)

        assert ran.returncode == code, ran
        assert "private-path" not in ran.stderr and SECRET[6:] not in ran.stderr, ran
        return ran.stderr

    def deliver(self, name: str, receiver: Receiver, *options: str, code: int = 0, **variables: str) -> str:
        return self.hark("sub", name, "--queue", name, "--post", receiver.url, "--until=end", *options, code=code, **variables)

    @contextmanager
    def worker(self, name: str, receiver: Receiver, *options: str) -> Iterator[Callable[[str], None]]:
        """Yields a function that waits for a text on the worker's standard error. Ends the worker with SIGTERM."""
        arguments = ["sub", name, "--queue", name, "--post", receiver.url, f"--timeout={OPTIONS.deadline}", *options]
        with subprocess.Popen([self._program, *arguments], env=self._environment, stderr=subprocess.PIPE, text=True) as process:

            def says(text: str) -> None:
                assert any(text in line for line in process.stderr or []), text

            try:
                yield says
            finally:
                process.terminate()
            assert process.wait() == 0
