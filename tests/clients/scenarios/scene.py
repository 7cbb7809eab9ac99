"""The topics, commands and faults of a scenario that runs."""

import itertools
import json
import secrets
from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack
from functools import partial
from typing import Any

from tests.harktest import waiting
from tests.harktest.faults.relay import Fault, Relay
from tests.harktest.http import request
from tests.harktest.node import Node
from tests.harktest.options import OPTIONS
from tests.harktest.waiting import eventually, expect, until

from .driver import DRIVERS, Operation
from .suite import SUITE, ClientWorld, Stage

MODES = ("leader", "gossip")

Body = Callable[["Scene"], None]


def scenario(
    *modes: str, drivers: Sequence[str] = DRIVERS, also: Sequence[str] = (), stage: Stage = Stage.ORDINARY, slow: bool = False
) -> Callable[[Body], Body]:
    """Declares a function for each driver and mode. Without modes, its topics are in leader mode.

    The drivers `asyncio` and `chromium` share most code with the other two, so they count as slow unless they are in `also`.
    """

    def declare(body: Body) -> Body:
        for mode, driver in itertools.product(modes or [""], drivers):
            declare_one(body, mode, driver)
        return body

    def declare_one(body: Body, mode: str, driver: str) -> None:
        def run(world: ClientWorld) -> None:
            try:
                with Scene(world, added.name, mode or "leader", driver) as scene:
                    body(scene)
            finally:
                world.outage.arrive(added.name)

        is_slow = slow or driver not in ("python", "node", *also)
        added = SUITE.add(body, run, stage.value, mode, driver, marks=["slow"] if is_slow else [])
        SUITE.stages[added] = stage

    return declare


class Scene(ExitStack):
    def __init__(self, world: ClientWorld, name: str, mode: str, driver: str) -> None:
        super().__init__()
        self.world = world
        self.cluster = world.cluster
        self.mode = mode
        # Clients begin with the last node, which outages hit. The scenarios themselves use the first.
        self.servers = ",".join(node.address for node in reversed(self.cluster.nodes))
        self._name = name
        self._driver = partial(world.driver, driver)

    def expect_outage(self) -> None:
        """Returns shortly before the node fails, so that the failure hits the work that begins now."""
        self.world.outage.arrive(self._name)
        expect(self.world.outage.is_near.wait(OPTIONS.deadline), True, "the other scenarios are prepared")

    def start(self, op: str, client: dict[str, Any] | None = None, **fields: Any) -> Operation:
        operation = self._driver().start(op, {"client": {"servers": self.servers} | (client or {}), **fields})
        self.callback(operation.request_stop)
        return operation

    def subscribe(self, topic: str | list[str], client: dict[str, Any] | None = None, **fields: Any) -> Operation:
        operation = self.start("subscribe", client, topic=topic, **fields)
        operation.wait("ready")
        return operation

    def relay(self, fault: Fault, path: str, nth: int = 1) -> tuple[Relay, dict[str, Any]]:
        """Returns a relay to the first node, and the options of a client that begins there."""
        relay = Relay(self.cluster.nodes[0].address, fault, path, nth)
        self.callback(relay.close)
        return relay, {"servers": f"{relay.address},{self.cluster.nodes[1].address}"}

    def node(self, *options: str) -> Node:
        """Starts a node outside the shared cluster."""
        node = Node(self.world.program, self.world.directory / self.name("node"))
        node.options = options
        # A variable, so that an option can override it.
        node.wrapper = ["env", f"HARK_ALLOW_ORIGIN={self.world.origin}"]
        node.start()
        self.callback(node.kill)
        eventually(lambda: node.get("/readyz"))
        return node

    def name(self, prefix: str = "n") -> str:
        return f"{prefix}{secrets.token_hex(5)}"

    def topic(self, partitions: int = 1, prefix: str = "t") -> str:
        name = self.name(prefix)
        settings = {"name": name, "mode": self.mode} | ({"partitions": partitions} if self.mode == "leader" else {})
        # An attempt that fails during an election may still take effect.
        eventually(lambda: name in self.cluster.nodes[0].topics() or self.post("/admin/topics", settings))
        self.cluster.wait_for_topic(name)
        return name

    def post(self, target: str, body: object, node: Node | None = None) -> Any:
        """Sends a request with all rights."""
        node = node or self.cluster.nodes[0]
        media_type = "application/x-ndjson" if isinstance(body, bytes) else "application/json"
        return json.loads(request(node.address, target, body, token=node.token, media_type=media_type))

    def fill(self, topic: str, messages: Iterable[object], **fields: object) -> None:
        """Publishes without the client under test."""
        self._publish(topic, [{"message": it, **fields} for it in messages])

    def fill_keys(self, topic: str, values: dict[str, str]) -> None:
        self._publish(topic, [{"key": key, "message": it} for key, it in values.items()])

    def _publish(self, topic: str, messages: list[dict[str, Any]]) -> None:
        lines = (json.dumps({"id": self.name(), **it}) for it in messages)
        eventually(partial(self.post, f"/topics/{topic}/records", "\n".join(lines).encode()))

    def records(self, topic: str, node: Node | None = None) -> list[Any]:
        """Reads the whole topic without the client under test."""
        records: list[Any] = []
        position = {"from": "earliest"}
        while (answer := self.post("/poll", {"topic": topic, "timeout_ms": 0, "max": 10_000} | position, node))["records"]:
            records += answer["records"]
            position = {"cursor": answer["cursor"]}
        return records

    def expect_stored(self, topic: str, texts: Iterable[str]) -> list[Any]:
        """Waits until the topic has these messages, and checks that it has each once and no other."""
        expected = sorted(texts)

        def complete() -> list[Any]:
            records = self.records(topic)
            waiting.expect_none(set(expected) - {it["message"] for it in records}, "messages are missing")
            return records

        records = eventually(complete)
        expect(sorted(it["message"] for it in records), expected, "the stored messages")
        return records

    def queue(self, topic: str, **config: object) -> str:
        name = self.name("q")
        eventually(lambda: self.post("/admin/groups", {"name": name, "kind": "queue", "topic": topic, "config": config}))
        return name

    def open_jobs(self, queue: str, state: str) -> list[Any]:
        return list(eventually(lambda: self.cluster.nodes[0].get(f"/admin/groups/{queue}/messages?state={state}"))["messages"])

    def wait_until_finished(self, group: str) -> None:
        """Waits until the group has committed, or the queue has finished, all messages."""
        until(f"{group} has no lag", lambda: self.cluster.group(group)["lag"] == 0)


def numbers(count: int, first: int = 0) -> list[str]:
    return [str(n) for n in range(first, first + count)]


def as_messages(texts: Iterable[str]) -> list[dict[str, str]]:
    return [{"text": it} for it in texts]


def jobs(count: int, first: int = 0, **behaviour: int) -> list[dict[str, int]]:
    return [{"n": n, **behaviour} for n in range(first, first + count)]


def job_numbers(*operations: Operation) -> list[int]:
    """Returns the number of each job that a handler has begun."""
    return [json.loads(text)["n"] for it in operations for text in it.texts()]
