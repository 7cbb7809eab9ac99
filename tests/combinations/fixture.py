"""The nodes, clients and model of one history, and the operations that make nodes fail."""

import shutil
import signal
from abc import ABC, abstractmethod
from functools import partial
from pathlib import Path

from confluent_kafka.admin import AdminClient

from tests.harktest.cluster import Cluster
from tests.harktest.faults.small_disks import SmallDisks
from tests.harktest.node import Node
from tests.harktest.waiting import eventually, expect

from . import checks, consumption
from .devices import SUBSCRIBERS
from .doors import TOPIC, kafka_settings
from .edge import Edge
from .kafka_readers import KAFKA_READERS
from .model import Message, Model
from .readers import KINDS, Reader
from .table import Table
from .transactions import TransactionalProducer
from .writers import Writers

OPTIONS = ["--retention-interval=1s", "--failure-timeout=3s"]
READERS = KINDS | KAFKA_READERS | SUBSCRIBERS


class Fixture(ABC):
    def __init__(self, program: Path, directory: Path, *, has_small_disks: bool) -> None:
        self.directory = directory
        self.cluster = Cluster(program, directory, "node")
        self.small_disks = SmallDisks(self.cluster.nodes) if has_small_disks else None
        self.cluster.start(*OPTIONS)
        self.admin = AdminClient(kafka_settings(self.cluster))
        self.edge = Edge(self.cluster, directory, OPTIONS)
        self.writers = Writers(self.cluster, self.edge.node, directory)
        self.readers: dict[str, Reader] = {}
        self.producers: dict[str, TransactionalProducer] = {}
        # The messages of the transaction that stays open between operations.
        self.uncommitted: list[Message] = []
        self.stopped: Node | None = None
        # The mode that the stopped node knows, and whether the topic has changed since.
        self.mode_at_stop, self.has_missed_change = "", False
        self.isolated: Node | None = None
        self.with_id: tuple[Node, Message] | None = None
        # Counts the events after which a publisher's keys may take another way than before.
        self.era = 0
        # The mode of the topic `mqtt`, if it exists. In gossip mode, each node stores the sessions of its clients.
        self.session_mode: str | None = None
        # The MQTT clients whose sessions a clean start has ended, with the nodes that had them.
        self.ended_sessions: dict[str, Node] = {}
        self.model = Model("leader", 0)
        self._create("leader")

    def close(self) -> None:
        for node in self.cluster.nodes:
            node.signal(signal.SIGCONT)
        self.writers.close()
        self.writers.disconnect_devices()
        self.producers.clear()
        for reader in self.readers.values():
            reader.close()
        for node in self.cluster.nodes:
            node.kill()
        self.edge.close()
        if self.small_disks:
            self.small_disks.close()

    @abstractmethod
    def publish(self, door: str, number: str, count: str) -> None: ...

    @abstractmethod
    def read(self, name: str, number: str) -> None: ...

    @abstractmethod
    def end_transaction(self, outcome: str) -> None: ...

    def restart(self, number: str, how: str) -> None:
        self.heal()
        node = self._node(number)
        node.kill() if how == "kill" else node.stop()
        node.start()
        self._note_fault()
        self.cluster.wait_until_healthy()

    def stop(self, number: str) -> None:
        self.heal()
        # A delayed message of a gossip topic waits while its node is down.
        eventually(lambda: checks.stored(self.model, self.cluster, self._node(number)))
        self.stopped = self._node(number)
        self.stopped.stop()
        self.mode_at_stop = self.model.mode
        self._note_fault()

    def isolate(self, number: str) -> None:
        """Pauses all other nodes. A stopped node takes the place of this one, and starts alone."""
        self.isolated = self.stopped or self._node(number)
        for node in self.cluster.nodes:
            if node is not self.isolated:
                node.signal(signal.SIGSTOP)
        self._start_stopped()
        self._note_fault()

    def heal(self) -> None:
        if self.stopped or self.isolated:
            self._start_stopped()
            for node in self.cluster.nodes:
                node.signal(signal.SIGCONT)
            self.isolated, self.has_missed_change = None, False
            self.cluster.wait_until_healthy()
            self._until_known()
            self._note_fault()

    def _start_stopped(self) -> None:
        if node := self.stopped:
            self.stopped = None
            node.start()
            eventually(lambda: node.get("/status"))

    def _node(self, number: str) -> Node:
        node = self.cluster.nodes[int(number)]
        return self.cluster.nodes[int(number) - 1] if node is self.stopped else node

    def _reader(self, name: str) -> Reader:
        if name not in self.readers:
            new = self.readers[name] = READERS[name](self.cluster, self.directory)
            new.earlier = set(self.model.messages) if new.starts_at_end else set()
        return self.readers[name]

    def _erase(self, node: Node) -> None:
        """Empties a data directory, which may be a mount point."""
        for path in node.data.iterdir():
            shutil.rmtree(path) if path.is_dir() else path.unlink()

    def _note_link(self, node: Node) -> None:
        """Begins a new generation if the topic has changed. A request for a change may have left it as it was."""
        link = eventually(lambda: node.get(f"/admin/topics/{TOPIC}"))["id"]
        self.model.generation += link != self.model.link
        self.model.link = link

    def _node_count(self) -> int:
        return len(self.cluster.nodes) + self.edge.has_joined

    def _connect_edge(self) -> None:
        """Starts the edge node, for the first time or again, and waits until it has caught up."""
        if not self.edge.is_running:
            self.heal()
            self.edge.start()
        self._until_known()
        self.edge.has_missed_change = False
        self.edge.subscribe()
        self.edge.until_sent()
        if self.model.mode == "gossip":
            self.model.partitions = max(self.model.partitions, self._node_count())

    def _gather(self) -> None:
        """Brings back all nodes, including an edge node that has joined."""
        self.heal()
        if self.edge.has_joined:
            self._connect_edge()

    def _running(self) -> list[Node]:
        hubs = [node for node in self.cluster.nodes if node is not self.stopped]
        return [*hubs, self.edge.node] if self.edge.is_running else hubs

    def _create(self, mode: str) -> None:
        options = ["--mode", mode, "--mqtt-filter=#", *(["--partitions=2"] if mode == "leader" else [])]
        # An attempt that fails during an election may still take effect.
        eventually(lambda: TOPIC in self.cluster.nodes[0].topics() or self.cluster.hark("topic", "create", TOPIC, *options))
        self.cluster.wait_for_topic(TOPIC)
        old, partitions = self.model, 2 if mode == "leader" else self._node_count()
        self.model = Model(mode, partitions, had_local_sessions=old.had_local_sessions, numbers=old.numbers)
        self.model.was_gossip = mode == "gossip"
        self.model.was_leader = mode == "leader"
        self.table = Table()
        self.admin, self.with_id = AdminClient(kafka_settings(self.cluster)), None

    def _note_unverifiable_resends(self) -> None:
        """A node that stores sessions stores a resent QoS 2 message again, unless all nodes confirm that its client was not there."""
        for message in self.writers.exact_device.unconfirmed.values():
            message.may_repeat |= self.model.had_local_sessions

    def _note_fault(self) -> None:
        self.era += 1
        self._note_unverifiable_resends()
        for reader in self.readers.values():
            reader.has_seen_fault = True
            reader.is_member = False
        # A group without a commit may have lost its member, and then holds nothing back.
        consumption.note_finished(self.model, self.readers.values())

    def _until_known(self) -> None:
        """Waits until the running nodes have the same catalog."""
        running = self._running()
        revision = max(eventually(partial(node.get, "/status"))["revision"] for node in running)
        eventually(
            lambda: expect(min(node.get("/status")["revision"] for node in running) >= revision, True, "the catalog spreads")
        )
