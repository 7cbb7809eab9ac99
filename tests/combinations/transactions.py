"""Transactions: Kafka's, which can stay open between operations, and those of one HTTP or gRPC request."""

import time
from collections.abc import Callable
from typing import Any

import grpc
from confluent_kafka import KafkaError, KafkaException, Producer

from tests.harktest.cluster import Cluster
from tests.harktest.node import Node
from tests.harktest.options import OPTIONS
from tests.harktest.waiting import Failure, NotYet, eventually, until

from .doors import TOPIC, call, kafka_settings, pb, stub
from .model import Message, Record


class TransactionalProducer:
    """Aborts the open transaction of an earlier producer with the same id when it starts."""

    def __init__(self, cluster: Cluster, name: str) -> None:
        settings = {"transactional.id": name, "transaction.timeout.ms": 900_000, "retry.backoff.ms": 20}
        self._producer = Producer({**kafka_settings(cluster), **settings})
        self._is_open = False
        _retry(self._producer.init_transactions)

    def write(self, messages: list[Message]) -> list[Record] | None:
        """Adds messages to the open transaction, or to a new one. Returns None if the topic refuses transactions."""
        if not self._is_open:
            self._producer.begin_transaction()
            self._is_open = True
        reports: list[tuple[Any, Any]] = []
        try:
            for message in messages:
                self._producer.produce(TOPIC, message.value, message.key, on_delivery=lambda *report: reports.append(report))
        except KafkaException as error:
            # After a refusal, the producer accepts no further messages.
            if error.args[0].code() != KafkaError._STATE:
                raise
        deadline = time.monotonic() + OPTIONS.deadline
        # After an error, the remaining messages stay queued until they are purged.
        while (unsent := self._producer.flush(0.1)) and time.monotonic() < deadline and not any(error for error, _ in reports):
            pass
        errors = [error for error, _ in reports if error]
        if any(it.code() == KafkaError.INVALID_RECORD for it in errors):
            until("the producer has dropped its unsent messages", self._purge)
            return None
        if unsent or errors or len(reports) < len(messages):
            raise Failure(f"a transactional producer failed: {errors}, {unsent} unsent")
        known = [it for _, it in reports if it.offset() is not None and it.offset() >= 0]
        return [Record(it.partition(), it.offset(), it.value().decode()) for it in known]

    def end(self, *, commits: bool) -> None:
        _retry(self._producer.commit_transaction if commits else self._producer.abort_transaction)
        self._is_open = False

    def _purge(self) -> bool:
        """Returns whether all delivery reports are consumed. An abort waits for that, but consumes none itself."""
        self._producer.purge(in_flight=False)
        return not self._producer.flush(0.1)


def transact(door: str, node: Node, name: str, messages: list[Message]) -> tuple[list[Record], bool] | None:
    """Returns the receipts and whether the request was a repeat, or None if the topic refuses transactions."""
    try:
        places, is_repeat = (_over_http if door == "http" else _over_grpc)(node, name, messages)
    except NotYet as error:
        if "is in gossip mode" in str(error):
            return None
        raise
    return [Record(*place, it.value) for place, it in zip(places, messages, strict=True)], is_repeat


def _over_http(node: Node, name: str, messages: list[Message]) -> tuple[list[tuple[int, int]], bool]:
    fields = [{"topic": TOPIC, "key": it.key, "message": it.value} for it in messages]
    response = call(node, "/transactions", {"id": name, "messages": fields})
    return [(it["partition"], it["offset"]) for it in response["receipts"]], response.get("duplicate", False)


def _over_grpc(node: Node, name: str, messages: list[Message]) -> tuple[list[tuple[int, int]], bool]:
    fields = [pb.PublishRequest(topic=TOPIC, key=it.key.encode(), message=it.value.encode()) for it in messages]
    request = pb.TransactRequest(id=name, messages=fields)
    try:
        response = stub(node.address).Transact(request, timeout=OPTIONS.deadline, wait_for_ready=True)
    except grpc.RpcError as error:
        raise NotYet(f"a gRPC transaction: {error}") from None
    return [(it.partition, it.offset) for it in response.receipts], response.duplicate


def _retry(request: Callable[[float], None]) -> None:
    def attempt() -> None:
        try:
            request(OPTIONS.deadline)
        except KafkaException as error:
            raise (NotYet if error.args[0].retriable() else Failure)(f"a Kafka transaction: {error}") from None

    eventually(attempt)
