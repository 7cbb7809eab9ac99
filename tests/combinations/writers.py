"""Long-lived publishers, one for each door. Each returns its receipts once all messages are acknowledged."""

import json
import subprocess
from pathlib import Path
from typing import Any

import grpc
from confluent_kafka import Producer

from tests.harktest import processes
from tests.harktest.cluster import Cluster
from tests.harktest.http import request
from tests.harktest.node import Node
from tests.harktest.options import OPTIONS
from tests.harktest.waiting import Failure, NotYet, eventually, expect

from .devices import ExactPublisher, Publisher
from .doors import TOPIC, call, kafka_settings, pb, stub
from .model import Message, Record


class Writers:
    def __init__(self, cluster: Cluster, edge: Node, directory: Path) -> None:
        self._cluster = cluster
        self._log = directory / "publishers.log"
        self._commands: dict[Node, subprocess.Popen[str]] = {}
        self._producer: Producer | None = None
        self._devices = {node: Publisher(node) for node in [*cluster.nodes, edge]}
        self.exact_device = ExactPublisher()

    def close(self) -> None:
        while self._commands:
            processes.kill(self._commands.popitem()[1])
        if self._producer is not None:
            self._producer.purge()
        self._producer = None

    def disconnect_devices(self) -> None:
        for publisher in self._devices.values():
            publisher.session.drop()

    def publish(self, door: str, node: Node, messages: list[Message]) -> list[Record]:
        if door == "mqtt":
            self._devices[node].publish(messages)
            return []
        if door == "exact_mqtt":
            self.exact_device.publish(node, messages)
            return []
        if door in ("cli", "kafka"):
            return self._cli(node, messages) if door == "cli" else self._kafka(messages)

        def attempt() -> list[Record]:
            try:
                return _ndjson(node, messages) if door == "ndjson" else [send(door, node, it)[0] for it in messages]
            except NotYet:
                for message in messages:
                    message.may_repeat = True
                raise

        return eventually(attempt)

    def retain(self, node: Node, message: Message) -> None:
        self._devices[node].publish([message], retain=True)

    def _cli(self, node: Node, messages: list[Message]) -> list[Record]:
        if node not in self._commands:
            command: processes.Command = [
                node.program,
                "pub",
                TOPIC,
                "--server",
                node.address,
                "--key-separator= ",
                "--retry-for=10m",
            ]
            self._commands[node] = processes.start(command, self._log, piped=True)
        process = self._commands[node]
        assert process.stdin
        process.stdin.writelines(f"{it.key} {it.value}\n" for it in messages)
        process.stdin.flush()

        def check_stored(message: Message) -> None:
            if process.poll() is not None:
                raise Failure(f"hark pub has exited: {self._log.read_text()[-500:]}")
            found = call(node, f"/topics/{TOPIC}/browse?search={message.value}&search_in=message&max=1000")["records"]
            expect(message.value in [it["message"] for it in found], True, "hark pub has stored its line")

        for message in messages:
            eventually(lambda: check_stored(message))  # noqa: B023 - called before the next iteration
        return []

    def _kafka(self, messages: list[Message]) -> list[Record]:
        if self._producer is None:
            self._producer = Producer({**kafka_settings(self._cluster), "enable.idempotence": True})
        reports: list[tuple[Any, Any]] = []
        for message in messages:
            self._producer.produce(TOPIC, message.value, message.key, on_delivery=lambda *report: reports.append(report))
        if self._producer.flush(OPTIONS.deadline) or any(error for error, _ in reports):
            raise Failure(f"a Kafka producer failed: {[error for error, _ in reports]}")
        known = [it for _, it in reports if it.offset() is not None and it.offset() >= 0]
        return [Record(it.partition(), it.offset(), it.value().decode()) for it in known]


def send(door: str, node: Node, message: Message, **options: object) -> tuple[Record, bool]:
    """Publishes one message over HTTP or gRPC. Returns its receipt, and whether it was a duplicate."""
    if door == "http":
        fields = call(node, "/publish", {"topic": TOPIC, "key": message.key, "message": message.value, **options})
        return Record(fields.get("partition", -1), fields.get("offset", -1), message.value), fields.get("duplicate", False)
    publish = pb.PublishRequest(topic=TOPIC, key=message.key.encode(), message=message.value.encode(), **options)
    try:
        receipt = stub(node.address).Publish(publish, timeout=OPTIONS.deadline, wait_for_ready=True)
    except grpc.RpcError as error:
        raise NotYet(f"gRPC publish: {error}") from None
    return Record(receipt.partition, receipt.offset, message.value), receipt.duplicate


def _ndjson(node: Node, messages: list[Message]) -> list[Record]:
    lines = "".join(json.dumps({"key": it.key, "message": it.value}) + "\n" for it in messages)
    request(node.address, f"/topics/{TOPIC}/records", lines.encode(), media_type="application/x-ndjson")
    return []
