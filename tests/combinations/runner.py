"""Runs one history on a cluster of its own. Every operation is valid in every state, so any part of a history is one too."""

import time
import uuid
from functools import partial

from confluent_kafka import KafkaError, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions, ResourceType

from tests.harktest.waiting import Failure, eventually, expect

from . import checks, consumption
from .disks import Disks
from .doors import TOPIC, call, kafka_configure, kafka_request, kafka_settings
from .fixture import OPTIONS
from .history import Step
from .model import Message, Record
from .presence import Presence
from .retries import Retries
from .table import Table
from .timestamps import Timestamps
from .transactions import TransactionalProducer, transact
from .writers import send

ADMIN = f"/admin/topics/{TOPIC}"


class Run(Disks, Presence, Retries, Timestamps):
    def execute(self, step: Step) -> None:
        if step.operation != "publish" and self.isolated:
            self.heal()
        getattr(self, step.operation)(*step.arguments)
        # The last value of a key is the one with the latest millisecond.
        time.sleep(0.003)

    def finish(self) -> None:
        self._gather()
        self.end_transaction("commit")
        self.publish("exact_mqtt", "0", "0")
        for name in self.readers:
            self.read(name, "0")
        for node in "012":
            self.check(node)
        self._resume_ended_sessions()
        self.consume()
        eventually(lambda: expect(self.cluster.nodes[0].get("/admin/transactions"), {"transactions": []}, "open transactions"))

    def publish(self, door: str, number: str, count: str) -> None:
        node = self.isolated or self._node(number)
        if self.isolated:
            if (self.mode_at_stop if self.has_missed_change else self.model.mode) != "gossip":
                return
            # The other clients would wait for a paused node.
            has_local_sessions = self.session_mode == "gossip" and door in ("mqtt", "exact_mqtt")
            door = door if door in ("ndjson", "grpc") or has_local_sessions else "http"
        # Only a read shows that `hark pub` has stored a line, and an open transaction holds reads back.
        door = "http" if door == "cli" and self.uncommitted else door
        # Kafka's producers move keys whenever they learn of more partitions, and `hark pub` changes its node.
        origin = None if door == "kafka" or (self.isolated and self.has_missed_change) else (door, node.address, self.era)
        messages = [self.model.add(origin) for _ in range(int(count))]
        for message in messages:
            message.may_repeat = bool(self.isolated) and self.has_missed_change
        self.model.note(self.writers.publish(door, node, messages))
        if self.isolated or len(self._running()) < self._node_count():
            self._note_unverifiable_resends()

    def publish_id(self, number: str) -> None:
        node, message = self.with_id = self._node(number), self.model.add(None, has_id=True)
        self.model.note([eventually(lambda: send("grpc", node, message, id=message.value))[0]])

    def repeat_id(self) -> None:
        if self.with_id and self.with_id[0] is not self.stopped:
            node, message = self.with_id
            receipt, is_duplicate = eventually(lambda: send("http", node, message, id=message.value))
            if not is_duplicate:
                raise Failure(f"a message id was forgotten: {message.value}")
            self.model.note([receipt])

    def delay(self, number: str) -> None:
        node, message = self._node(number), self.model.add(None, key=f"own-{uuid.uuid4()}", has_id=True)
        eventually(lambda: send("http", node, message, id=message.value, delay_ms=200))

    def retain(self, number: str) -> None:
        self.writers.retain(self._node(number), self.model.add_retained())

    def transact(self, door: str, number: str, count: str) -> None:
        """Runs a transaction in one request, and repeats it through the other door and another node."""
        self._until_known()
        node, name = self._node(number), str(uuid.uuid4())
        messages = [self.model.add((door, node.address, self.era), is_uncommitted=True) for _ in range(int(count))]
        first = eventually(lambda: transact(door, node, name, messages))
        self._note_written(first and first[0])
        self.model.end_transaction(messages, commits=bool(first))
        if first:
            other_door, other_node = "grpc" if door == "http" else "http", self._node(str((int(number) + 1) % 3))
            expect(
                eventually(lambda: transact(other_door, other_node, name, messages)), (first[0], True), "a repeated transaction"
            )

    def kafka_transaction(self, outcome: str, count: str) -> None:
        messages: list[Message] = []
        is_accepted = self._write("short", messages, count)
        self._end("short", messages, outcome if is_accepted else "abort")

    def open_transaction(self, count: str) -> None:
        """Begins the transaction that stays open, or adds to it."""
        # No delayed message may land behind it.
        eventually(lambda: checks.stored(self.model, self.cluster, self._node("0")))
        if not self._write("long", self.uncommitted, count):
            self.end_transaction("abort")

    def end_transaction(self, outcome: str) -> None:
        if self.uncommitted:
            self._end("long", self.uncommitted, outcome)
            self.uncommitted = []

    def read(self, name: str, number: str) -> None:
        reader, node = self._reader(name), self._node(number)

        def catch_up() -> None:
            reader.advance(node)
            reader.check(f"the reader {name}", self.model)

        eventually(catch_up)
        reader.pause()
        consumption.note_finished(self.model, self.readers.values())
        if reader.has_seen_gap and len(self.model.required()) == len(self.model.messages):
            raise Failure(f"the reader {name} got a gap: nothing was deleted")

    def check(self, number: str) -> None:
        model, node = self.model, self._node(number)
        records = eventually(lambda: checks.stored(model, self.cluster, node))
        for check in checks.browse, checks.last_values, checks.retained, checks.count:
            eventually(partial(check, model, node))
        for table in self.table, Table():
            eventually(partial(table.check, model, node))
        eventually(lambda: checks.kafka_offsets(model, self.admin, records))
        for reader in self.readers.values():
            eventually(partial(checks.lag, model, node, reader))
        if self.edge.is_running and node is self.cluster.nodes[0]:
            eventually(lambda: checks.stored(model, self.cluster, self.edge.node))
            for check in checks.browse, checks.last_values, checks.retained, checks.count:
                eventually(partial(check, model, self.edge.node))

    def to_gossip(self, number: str) -> None:
        self._change(number, "gossip", self._node_count(), {})

    def to_leader(self, number: str, partitions: str) -> None:
        if partitions == "same":
            self._change(number, "leader", 0, {})
        else:
            self._change(number, "leader", int(partitions), {"partitions": int(partitions)})

    def repartition(self, number: str, partitions: str) -> None:
        if self.model.mode == "leader":
            eventually(lambda: call(self._node(number), ADMIN, {"partitions": int(partitions)}, "PATCH"))
            self._changed("leader", int(partitions))

    def add_partitions(self, count: str) -> None:
        if self.model.mode == "leader":
            self.model.partitions += int(count)
            new = [NewPartitions(TOPIC, self.model.partitions)]
            kafka_request(lambda: self.admin.create_partitions(new)[TOPIC].result(), done=KafkaError.INVALID_PARTITIONS)
            self._until_known()
            self.era, self.with_id = self.era + 1, None
            # A running `hark pub` learns of partitions that are added in place only with the next change.
            self.writers.close()

    def delete_records(self, number: str) -> None:
        if self.model.mode != "leader" or self.model.is_compacted:
            return
        self._gather()
        records = eventually(lambda: checks.stored(self.model, self.cluster, self._node(number)))
        if records:
            partition, offset, _ = records[len(records) // 2]
            before = TopicPartition(TOPIC, partition, offset + 1)
            kafka_request(lambda: self.admin.delete_records([before])[before].result())

            # A message that is stored twice, such as a repeated will, stays if one of its records does.
            remaining = {it.value for it in records if it.partition != partition or it.offset > offset}
            for message in (self.model.messages[it.value] for it in records if it.value not in remaining):
                # Records of a gossip period are deleted on one node only.
                message.is_deleted, message.may_be_gone = not self.model.was_gossip, True
            self.model.has_deleted_records = True
            self.with_id = None

    def expire(self) -> None:
        if self.model.deletes_consumed:
            return
        self._gather()
        self.end_transaction("commit")
        node = self.cluster.nodes[0]
        eventually(lambda: checks.stored(self.model, self.cluster, node))
        eventually(lambda: call(node, ADMIN, {"retention_ms": 1}, "PATCH"))
        self.model.may_have_trimmed = True
        for message in self.model.messages.values():
            message.is_deleted = message.has_expired = True
        for it in self._running():
            eventually(partial(checks.stored, self.model, self.cluster, it))
        eventually(lambda: call(node, ADMIN, {"retention_ms": None}, "PATCH"))
        self._until_known()
        self.with_id = None

    def retention_policy(self, number: str, policy: str) -> None:
        if not self.model.is_compacted:
            eventually(lambda: call(self._node(number), ADMIN, {"retention_policy": policy}, "PATCH"))
            self._until_known()
            self.model.deletes_consumed = policy == "consumed"
            self.model.may_have_trimmed |= self.model.deletes_consumed
            consumption.note_finished(self.model, self.readers.values())

    def consume(self) -> None:
        """Lets all groups and queues finish the topic, which must then delete its messages if it has that policy."""
        if not self.model.deletes_consumed:
            return
        self._gather()
        self.end_transaction("commit")
        self.publish("exact_mqtt", "0", "0")
        names = [name for name, it in self.readers.items() if it.group or it.is_queue]
        for name in names:
            self.read(name, "0")
        for message in consumption.due_for_deletion(self.model, self.readers.values()):
            message.is_deleted = True

        def check_deleted() -> None:
            # A group may still get messages that it need not get, or gets again.
            for name in names:
                self.readers[name].advance(self.cluster.nodes[0])
            for node in self._running():
                checks.stored(self.model, self.cluster, node)

        eventually(check_deleted)

    def compact(self) -> None:
        if self.model.deletes_consumed:
            return
        settings = {"cleanup.policy": "compact,delete", "max.compaction.lag.ms": "500"}
        kafka_configure(self.admin, ResourceType.TOPIC, TOPIC, settings)
        self.model.is_compacted = True
        self.model.note_superseded()

    def recreate(self, mode: str) -> None:
        self._gather()
        # No delayed message may reach the new topic.
        eventually(lambda: checks.stored(self.model, self.cluster, self.cluster.nodes[0]))
        self.writers.close()
        for name in [name for name, it in self.readers.items() if not it.outlives_topic]:
            self.readers.pop(name).close()
        for reader in self.readers.values():
            reader.forget_topic()
            if reader.starts_at_end:
                # Messages may be on their way to an MQTT client.
                reader.earlier |= {it.value for it in self.model.messages.values() if not it.is_uncommitted}
        self.cluster.hark("topic", "delete", TOPIC, "--yes")
        self._until_known()
        self._create(mode)
        # A transaction that has outlived its topic must end, and leave nothing in the new one.
        if self.uncommitted:
            self.producers["long"].end(commits=True)
        self.producers, self.uncommitted = {}, []

    def restore(self) -> None:
        """Replaces the cluster by a new one at the same addresses, with the backup of the old one."""
        self._gather()
        self.end_transaction("commit")
        self.publish("exact_mqtt", "0", "0")
        eventually(lambda: checks.stored(self.model, self.cluster, self.cluster.nodes[0]))
        self.writers.close()
        self.writers.disconnect_devices()
        self.producers, self.with_id = {}, None
        for name in [name for name, it in self.readers.items() if not (it.outlives_topic or it.group)]:
            self.readers.pop(name).close()
        for reader in self.readers.values():
            reader.close()
        self._note_link(self.cluster.nodes[0])
        backup = str(self.directory / f"backup-{self.era}")
        self.cluster.change("backup", backup)
        for node in self.cluster.nodes:
            node.kill()
            self._erase(node)
        if self.edge.has_joined and self.model.mode == "gossip":
            # The backup lacks these, so the edge node must upload them. NDJSON has no receipts, whose offsets would be reused.
            self._publish_at_edge("ndjson", "3")
        self.cluster.start(*OPTIONS).change("restore", backup)
        if self.edge.has_joined:
            self.edge.rejoin()
        self._until_known()
        self._note_fault()
        self.admin = AdminClient(kafka_settings(self.cluster))
        self.model.may_have_jumped |= self.model.was_gossip
        # The topic has another id, but only a gossip topic continues in a successor.
        self.model.link = self.cluster.nodes[0].get(ADMIN)["id"]
        self.model.generation += self.model.mode == "gossip"
        self.table = Table()

    def store_sessions(self, number: str, mode: str) -> None:
        """Gives the topic `mqtt` this mode. It stays empty, but its mode decides where sessions are stored."""
        self.heal()
        if self.session_mode:
            eventually(lambda: call(self._node(number), "/admin/topics/mqtt/mode", {"mode": mode}))
        else:
            self.cluster.create_topic("mqtt", mode=mode)
        self._until_known()
        self.session_mode = mode
        self.model.had_local_sessions |= mode == "gossip"

    def edge_publish(self, door: str, count: str) -> None:
        self._connect_edge()
        self._publish_at_edge(door, count)

    def edge_stop(self) -> None:
        self._connect_edge()
        self.edge.stop()
        self.edge.mode_at_stop = self.model.mode
        self._note_unverifiable_resends()

    def edge_away(self, door: str, count: str, how: str) -> None:
        """Uses the edge node while all hubs are paused. If it is stopped, it starts alone, and only publishes."""
        self.heal()
        edge = self.edge
        if edge.has_joined and not edge.is_running:
            with edge.away():
                edge.start()
                if edge.mode_at_stop == "gossip":
                    self._publish_at_edge("http" if door == "mqtt" else door, count)
        else:
            self._connect_edge()
            if self.model.mode != "gossip":
                return
            # A partition with an open transaction is not copied.
            self.end_transaction("commit")
            if door == "mqtt":
                self.store_sessions("0", "gossip")
            publish = partial(self._publish_at_edge, door, count)
            edge.serve_alone(self.model, publish, restarts=how == "restart", has_mqtt=door == "mqtt")
        self.cluster.wait_until_healthy()
        self._note_fault()
        self._connect_edge()

    def _publish_at_edge(self, door: str, count: str) -> None:
        node, is_outdated = self.edge.node, self.edge.has_missed_change
        messages = [self.model.add(None if is_outdated else (door, node.address, self.era)) for _ in range(int(count))]
        for message in messages:
            message.may_repeat = is_outdated
        self.model.note(self.writers.publish(door, node, messages))

    def _write(self, name: str, transaction: list[Message], count: str) -> bool:
        """Adds messages to a Kafka transaction. Returns whether the topic has accepted them."""
        self._until_known()
        if name not in self.producers:
            self.producers[name] = TransactionalProducer(self.cluster, name)
        messages = [self.model.add(None, is_uncommitted=True) for _ in range(int(count))]
        transaction += messages
        receipts = self.producers[name].write(messages)
        self._note_written(receipts)
        return receipts is not None

    def _note_written(self, receipts: list[Record] | None) -> None:
        expect(receipts is not None, self.model.mode == "leader", f"a topic in {self.model.mode} mode accepts a transaction")
        self.model.has_markers |= receipts is not None
        self.model.note(receipts or [])

    def _end(self, name: str, messages: list[Message], outcome: str) -> None:
        if outcome == "fence":
            self.producers[name] = TransactionalProducer(self.cluster, name)
        elif outcome == "operator":
            eventually(lambda: call(self._node("0"), "/admin/transactions/abort", {"id": name}))
            del self.producers[name]
        else:
            self.producers[name].end(commits=outcome == "commit")
        self.model.end_transaction(messages, commits=outcome == "commit")

    def _change(self, number: str, mode: str, partitions: int, fields: dict[str, int]) -> None:
        eventually(lambda: call(self._node(number), f"{ADMIN}/mode", {"mode": mode, **fields}))
        self._changed(mode, partitions)

    def _changed(self, mode: str, partitions: int) -> None:
        model = self.model
        if self.stopped:
            self.has_missed_change |= mode != model.mode or mode == "leader"
            # The log of an absent node is closed without it.
            model.may_have_jumped |= "gossip" in (mode, model.mode)
            self.with_id = None
        if self.edge.has_joined and not self.edge.is_running:
            self.edge.has_missed_change |= mode != model.mode or mode == "leader"
            model.may_have_jumped |= "gossip" in (mode, model.mode)
        model.mode, model.partitions = mode, max(model.partitions, partitions)
        model.was_gossip |= mode == "gossip"
        model.was_leader |= mode == "leader"
