"""Connections to each door of a node."""

import json
from collections.abc import Callable
from functools import cache
from typing import Any

import grpc
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType

from tests.harktest.cluster import Cluster
from tests.harktest.http import request
from tests.harktest.node import Node
from tests.harktest.waiting import NotYet, eventually

from .model import Record

TOPIC = "t"

pb, _services = grpc.protos_and_services("hark/v1/hark.proto")


def call(node: Node, target: str, body: object = None, method: str | None = None) -> Any:
    return json.loads(request(node.address, target, body, method=method))


def record_of(fields: Any) -> Record:
    return Record(fields["partition"], fields["offset"], fields["message"])


@cache
def stub(address: str) -> Any:
    options = [("grpc.enable_http_proxy", 0), ("grpc.max_reconnect_backoff_ms", 200), ("grpc.initial_reconnect_backoff_ms", 100)]
    return _services.HarkStub(grpc.insecure_channel(address, options))


def kafka_settings(cluster: Cluster) -> dict[str, Any]:
    """Clients notice changes and dead nodes sooner than by default, and do not create a topic that is about to be recreated."""
    times = {"topic.metadata.refresh.interval.ms": 300, "metadata.max.age.ms": 60_000, "reconnect.backoff.max.ms": 300}
    return {"bootstrap.servers": cluster.servers, "log_level": 0, "allow.auto.create.topics": False, **times}


def kafka_configure(admin: AdminClient, kind: ResourceType, name: str, settings: dict[str, str]) -> None:
    entries = [ConfigEntry(key, value, incremental_operation=AlterConfigOpType.SET) for key, value in settings.items()]
    resource = ConfigResource(kind, name, incremental_configs=entries)
    kafka_request(lambda: admin.incremental_alter_configs([resource])[resource].result())


def kafka_request(send: Callable[[], Any], done: int | None = None) -> None:
    """Repeats an administrative request. The error `done` means that an earlier attempt has succeeded."""

    def attempt() -> None:
        try:
            send()
        except KafkaException as error:
            if error.args[0].code() != done:
                raise NotYet(f"a Kafka request: {error}") from None

    eventually(attempt)
