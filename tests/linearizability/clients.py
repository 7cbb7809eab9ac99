"""Clients that look up and publish the values of a few keys, and record when each operation began and ended."""

import json
import random
import threading
import time
import uuid
from dataclasses import dataclass
from http.client import HTTPConnection, HTTPException
from typing import Any

from tests.harktest.node import Node
from tests.harktest.waiting import Failure

TOPIC = "registers"
KEYS = ["a", "b", "c", "d"]
# Longer than a node tries to confirm a lookup.
LOOKUP_TIMEOUT = 5
# A publish then moves on to another node, while its first attempt may still take effect.
PUBLISH_TIMEOUT = 1.5
PAUSE = 0.02


@dataclass
class Operation:
    """The fields are those of the checker."""

    client: int
    key: str
    kind: str
    start: int
    end: int = 0
    value: str = ""
    expected: str = ""
    conflict: bool = False


class Clients:
    def __init__(self, nodes: list[Node], *, trusting: bool) -> None:
        """`trusting` clients behave as those of earlier releases: they know no conditions, and take every lookup as current."""
        self.history: list[Operation] = []
        self.marked_lookups = 0
        self.stopping = threading.Event()
        self._nodes = nodes
        self._is_trusting = trusting

    def read(self, client: int, node: Node) -> None:
        """Stays with one node, whatever happens to it."""
        while not self.stopping.wait(PAUSE):
            self._look_up(client, node, random.choice(KEYS), LOOKUP_TIMEOUT)

    def write(self, client: int) -> None:
        while not self.stopping.wait(PAUSE):
            key = random.choice(KEYS)
            if self._is_trusting or random.random() < 0.2:
                self._publish(Operation(client, key, "publish", time.monotonic_ns()), {})
            elif (found := self._look_up(client, random.choice(self._nodes), key, PUBLISH_TIMEOUT)) is not None:
                operation = Operation(client, key, "publish_if", time.monotonic_ns(), expected=found.get("message", ""))
                self._publish(operation, {"if_version": found.get("version", "absent")})

    def _look_up(self, client: int, node: Node, key: str, timeout: float) -> dict[str, str] | None:
        """Returns the record, which is empty for an absent key, or None after a failure."""
        start = time.monotonic_ns()
        status, answer = _request(node, f"/topics/{TOPIC}/last?key={key}", None, timeout)
        if status != 200:
            return None

        record: dict[str, str] = answer["record"] or {}
        if "unavailable" in answer and not self._is_trusting:
            self.marked_lookups += 1
        else:
            self.history.append(Operation(client, key, "lookup", start, time.monotonic_ns(), record.get("message", "")))
        return record

    def _publish(self, operation: Operation, condition: dict[str, str]) -> None:
        """Retries with one id until the outcome is known."""
        operation.value = uuid.uuid4().hex[:12]
        message = {"topic": TOPIC, "key": operation.key, "message": operation.value, "id": operation.value} | condition
        while True:
            status, answer = _request(random.choice(self._nodes), "/publish", message, PUBLISH_TIMEOUT)
            if status in (200, 412):
                break
            if 0 < status < 500:
                raise Failure(f"{message}: {status} {answer}")
            time.sleep(PAUSE)

        operation.conflict = status == 412
        operation.end = time.monotonic_ns()
        self.history.append(operation)


def _request(node: Node, target: str, body: object, timeout: float) -> tuple[int, Any]:
    """Returns status 0 if the node does not respond in time."""
    connection = HTTPConnection(node.address, timeout=timeout)
    try:
        if body is None:
            connection.request("GET", target)
        else:
            connection.request("POST", target, json.dumps(body), {"content-type": "application/json"})
        response = connection.getresponse()
        return response.status, json.load(response)
    except OSError, HTTPException:
        return 0, None
    finally:
        connection.close()
