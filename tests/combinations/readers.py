"""Long-lived readers, one for each way to follow a topic over HTTP or gRPC."""

import json
import threading
import uuid
from abc import ABC, abstractmethod
from contextlib import suppress
from pathlib import Path
from typing import Any

import grpc

from tests.harktest import processes
from tests.harktest.cluster import Cluster
from tests.harktest.node import Node
from tests.harktest.waiting import Failure, NotYet, eventually

from .doors import TOPIC, call, pb, record_of, stub
from .model import Model, Record

WAIT_MS = 100


class Reader(ABC):
    keeps_order = True
    # The group that holds its position. After a fault, a group may deliver messages again.
    group: str | None = None
    # That group is a queue.
    is_queue = False
    # It finishes messages in transactions, so not even a fault repeats one.
    is_exactly_once = False
    # The cluster keeps its position, and it must start at the beginning of a recreated topic.
    outlives_topic = False
    # Its group has a commit only in the partitions from which it has received messages.
    commits_only_received = False
    # It need not get the messages from before its first step.
    starts_at_end = False

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        self.cluster = cluster
        self.directory = directory
        self.records: list[Record] = []
        # The values from before its start, or from a deleted topic, that it may get but need not.
        self.earlier: set[str] = set()
        self.has_seen_fault = False
        self.has_seen_gap = False
        # Its group knows it as a member, and has not had a fault since.
        self.is_member = False

    @abstractmethod
    def advance(self, node: Node) -> None:
        """Adds the next records, and commits them. Reads through this node if the protocol leaves the choice."""

    def check(self, name: str, model: Model) -> None:
        model.check_read(
            name, self.records.copy(), in_order=self.keeps_order, repeatable=self.repeatable(model), earlier=self.earlier
        )

    def repeatable(self, model: Model) -> set[str]:
        """Returns the values that it may have received twice."""
        return set(model.messages) if self.group and self.has_seen_fault and not self.is_exactly_once else set()

    def holds_back(self) -> bool:
        """Returns whether retention by consumption must wait for it. That needs a queue, a commit or a member."""
        return self.is_queue or self.is_member or bool(self.group and self.records)

    def pause(self) -> None:
        """Ends a step in which it has caught up."""

    def forget_topic(self) -> None:
        """Prepares for the deletion of the topic."""
        self.records = []
        self.has_seen_gap = self.is_member = False

    def close(self) -> None:
        pass

    def _take(self, response: Any) -> None:
        self.records += map(record_of, response["records"])
        self.has_seen_gap |= bool(response.get("gaps"))

    def _take_in_transaction(self, node: Node, response: Any, fields: dict[str, Any], conflict: str) -> None:
        """Counts the records as received only if the transaction that finishes them commits."""
        request = {"id": str(uuid.uuid4()), **fields}

        def attempt() -> None:
            try:
                call(node, "/transactions", request)
            except NotYet as error:
                if conflict not in str(error):
                    raise
                if not self.has_seen_fault:
                    raise Failure(f"the only reader of {self.group} has a conflict: {error}") from None
            else:
                self._take(response)

        eventually(attempt)


class Poll(Reader):
    cursor: str | None = None

    def advance(self, node: Node) -> None:
        start = {"cursor": self.cursor} if self.cursor else {"from": "earliest"}
        response = call(node, "/poll", {"topic": TOPIC, "timeout_ms": WAIT_MS, **start})
        self._take(response)
        self.cursor = response["cursor"]


class Group(Reader):
    group = "group"
    outlives_topic = True

    def advance(self, node: Node) -> None:
        member = {"group": self.group, "consumer": "one"}
        self._finish(node, call(node, "/poll", {"topic": TOPIC, "timeout_ms": WAIT_MS, "session_timeout_ms": 600_000, **member}))
        self.is_member = True

    def _finish(self, node: Node, response: Any) -> None:
        self._take(response)
        call(node, "/commit", {"cursor": response["cursor"], "group": self.group, "consumer": "one"})


class ExactGroup(Group):
    group = "exact_group"
    is_exactly_once = True

    def _finish(self, node: Node, response: Any) -> None:
        if response["records"]:
            commit = {"group": self.group, "from": response["from"], "cursor": response["cursor"]}
            self._take_in_transaction(node, response, {"commit": commit}, "commit_conflict")
        else:
            self._take(response)


class Queue(Reader):
    group = "queue"
    is_queue = True
    outlives_topic = True

    def advance(self, node: Node) -> None:
        response = call(node, "/take", {"topic": TOPIC, "group": self.group, "max": 100, "timeout_ms": WAIT_MS, "lease_ms": 5000})
        if leases := [it["lease"] for it in response["records"]]:
            self._finish(node, response, {"group": self.group, "leases": leases})
        else:
            self._take(response)

    def _finish(self, node: Node, response: Any, ack: dict[str, Any]) -> None:
        self._take(response)
        call(node, "/ack", ack)


class ExactQueue(Queue):
    group = "exact_queue"
    is_exactly_once = True

    def _finish(self, node: Node, response: Any, ack: dict[str, Any]) -> None:
        self._take_in_transaction(node, response, {"ack": ack}, "lease_lost")


class GrpcStream(Reader):
    """Keeps its stream until that breaks, and then resumes through the node of the next step."""

    cursor = ""
    stream: Any = None
    thread: threading.Thread | None = None

    def advance(self, node: Node) -> None:
        if not (self.thread and self.thread.is_alive()):
            subscribe = pb.SubscribeRequest(topic=TOPIC, cursor=self.cursor, start="" if self.cursor else "earliest")
            self.stream = stub(node.address).Subscribe(subscribe)
            self.thread = threading.Thread(target=self._follow, daemon=True)
            self.thread.start()

    def _follow(self) -> None:
        with suppress(grpc.RpcError):
            for response in self.stream:
                self.records += [Record(it.partition, it.offset, it.message.decode()) for it in response.records]
                self.has_seen_gap |= bool(response.gaps)
                self.cursor = response.cursor or self.cursor

    def close(self) -> None:
        if self.stream:
            self.stream.cancel()


class Command(Reader):
    def __init__(self, cluster: Cluster, directory: Path) -> None:
        super().__init__(cluster, directory)
        command: processes.Command = [
            cluster.nodes[0].program,
            "sub",
            TOPIC,
            "--server",
            cluster.servers,
            "--from=earliest",
            "--json",
        ]
        self.process = processes.start(command, directory / "subscriber.log", piped=True)
        threading.Thread(target=self._follow, daemon=True).start()

    def _follow(self) -> None:
        for line in self.process.stdout or []:
            self.records.append(record_of(json.loads(line)))

    def advance(self, node: Node) -> None:
        if self.process.poll() is not None:
            raise Failure(f"hark sub has exited: {(self.directory / 'subscriber.log').read_text()[-500:]}")

    def close(self) -> None:
        processes.kill(self.process)


KINDS: dict[str, type[Reader]] = {
    "poll": Poll,
    "group": Group,
    "queue": Queue,
    "grpc": GrpcStream,
    "cli": Command,
    "exact_group": ExactGroup,
    "exact_queue": ExactQueue,
}
