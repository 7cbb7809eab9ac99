"""The readers that use Kafka's protocol. Each opens a new consumer in the step after it was closed."""

from pathlib import Path
from typing import Any

from confluent_kafka import AcknowledgeType, Consumer, KafkaError, KafkaException, ShareConsumer
from confluent_kafka.admin import AdminClient, ResourceType

from tests.harktest.cluster import Cluster
from tests.harktest.node import Node
from tests.harktest.waiting import Failure, NotYet, expect

from .doors import TOPIC, call, kafka_configure, kafka_settings
from .model import Record
from .readers import WAIT_MS, Reader


class KafkaGroup(Reader):
    keeps_order = False
    group = "kafka"
    commits_only_received = True
    consumer: Consumer | None = None

    def advance(self, node: Node) -> None:
        if self.consumer is None:
            group = {"group.id": self.group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
            times = {"heartbeat.interval.ms": 300, "max.poll.interval.ms": 600_000, "fetch.wait.max.ms": WAIT_MS}
            self.consumer = Consumer({**kafka_settings(self.cluster), **group, **times})
            self.consumer.subscribe([TOPIC])
        messages = [it for it in self.consumer.consume(1000, WAIT_MS / 1000) if not it.error()]
        self.records += map(_record_of, messages)
        try:
            if messages:
                self.consumer.commit(asynchronous=False)
        except KafkaException as error:
            # Added partitions cause a rebalance, after which uncommitted messages come again.
            self.has_seen_fault = True
            raise NotYet(f"Kafka commit: {error}") from None

    def close(self) -> None:
        if self.consumer is not None:
            self.consumer.close()
        self.consumer = None


class ShareGroup(Reader):
    """The only member of a share group with order by key. It accepts each message explicitly."""

    group = "share"
    is_queue = True
    outlives_topic = True
    consumer: ShareConsumer | None = None

    def __init__(self, cluster: Cluster, directory: Path) -> None:
        super().__init__(cluster, directory)
        settings = {
            "share.auto.offset.reset": "earliest",
            "hark.key.order": "true",
            "share.heartbeat.interval.ms": "300",
            # A fetch can acquire records between two steps. No lock expires, so only a fault repeats one.
            "share.record.lock.duration.ms": "3600000",
            "share.delivery.count.limit": "1000",
        }
        kafka_configure(AdminClient(kafka_settings(cluster)), ResourceType.GROUP, "share", settings)

    def advance(self, node: Node) -> None:
        if self.consumer is None:
            own = {"group.id": self.group, "share.acknowledgement.mode": "explicit", "fetch.wait.max.ms": WAIT_MS}
            settings = kafka_settings(self.cluster) | own
            # A share consumer refuses this setting, and creates no topics.
            del settings["allow.auto.create.topics"]
            self.consumer = ShareConsumer(settings)
            self.consumer.subscribe([TOPIC])
        try:
            while self._accept_next(self.consumer):
                pass
        except KafkaException as error:
            raise NotYet(f"a share consumer: {error}") from None
        # The queue exists only once the member has subscribed.
        expect((call(node, f"/admin/groups/{self.group}").get("queue") or {}).get("topic"), TOPIC, "the share group's topic")

    def forget_topic(self) -> None:
        # The client may have fetched records since the last step.
        self.close()
        super().forget_topic()

    def close(self) -> None:
        if self.consumer is not None:
            self.consumer.close()
        self.consumer = None

    def _accept_next(self, consumer: ShareConsumer) -> bool:
        """Returns whether there were any messages."""
        messages = list(consumer.poll(WAIT_MS / 1000))
        for message in messages:
            if message.error():
                raise Failure(f"a share consumer got an error for a record: {message.error()}")
            self.records.append(_record_of(message))
            consumer.acknowledge(message, AcknowledgeType.ACCEPT)
        if messages and (errors := [it for it in consumer.commit_sync().values() if it]):
            # The client drops its acknowledgements if the partition's leader has changed since the fetch, as with the mode.
            self.has_seen_fault |= all(it.args[0].code() == KafkaError.NOT_LEADER_FOR_PARTITION for it in errors)
            # The end of its session releases the records.
            self.close()
            raise (NotYet if self.has_seen_fault else Failure)(f"the only share consumer cannot accept: {errors}")
        return bool(messages)


def _record_of(message: Any) -> Record:
    return Record(message.partition(), message.offset(), message.value().decode())


KAFKA_READERS: dict[str, type[Reader]] = {"kafka": KafkaGroup, "share": ShareGroup}
