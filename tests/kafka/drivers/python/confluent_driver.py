"""Drives confluent-kafka."""

import faulthandler
import itertools
import queue
from contextlib import closing

from confluent_kafka import (
    OFFSET_BEGINNING,
    AcknowledgeType,
    Consumer,
    KafkaError,
    KafkaException,
    Message,
    Producer,
    ShareConsumer,
    TopicPartition,
)
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, ResourceType
from confluent_kafka.cimpl import NewPartitions, NewTopic
from jobs import Job, librdkafka_settings, serve


def produce(job: Job) -> None:
    def delivered(error: KafkaError | None, message: Message) -> None:
        if error:
            raise KafkaException(error)
        offset = message.offset()
        job.report("acked", message.partition(), -1 if offset is None else offset, message.value())

    producer = Producer(librdkafka_settings(job))
    while True:
        try:
            message = job.inbox.get(timeout=0.1)
        except queue.Empty:
            producer.poll(0)
            continue
        if message is None:
            break
        time, key, value = message
        producer.produce(job.topic, value, key, timestamp=time, headers=[("key", key)], on_delivery=delivered)
    producer.flush()


def consume(job: Job) -> None:
    consumer = Consumer(librdkafka_settings(job) | {"group.id": job.options["group"]})
    consumer.subscribe([job.topic])
    poll(job, consumer)


def read(job: Job) -> None:
    # The library requires a group even for a consumer that never joins it.
    consumer = Consumer(librdkafka_settings(job) | {"group.id": "unused", "enable.auto.commit": False})
    if "time" in job.options:
        consumer.assign(consumer.offsets_for_times([TopicPartition(job.topic, 0, job.number("time"))]))
    else:
        consumer.assign([TopicPartition(job.topic, 0, OFFSET_BEGINNING)])
    poll(job, consumer)


def share(job: Job) -> None:
    settings = librdkafka_settings(job) | {"group.id": job.options["group"]}
    # The start is a setting of the group.
    del settings["auto.offset.reset"]
    is_explicit = "explicit" in job.options
    types = {b"release": AcknowledgeType.RELEASE, b"reject": AcknowledgeType.REJECT}
    with ShareConsumer(settings | {"share.acknowledgement.mode": "explicit" if is_explicit else "implicit"}) as consumer:
        consumer.subscribe(job.topic.split(","))
        while not job.stopped.is_set():
            for message in consumer.poll(0.2):
                report(job, message)
                job.report("delivery", message.value(), message.delivery_count())
                if is_explicit:
                    consumer.acknowledge(message, types.get((message.value() or b"").split(b"-")[0], AcknowledgeType.ACCEPT))
            for error in consumer.commit_sync().values() if is_explicit else []:
                if error:
                    raise error
        consumer.commit_sync()


def report(job: Job, message: Message) -> None:
    if message.error():
        raise KafkaException(message.error())
    header = dict(message.headers() or [])["key"]
    job.report("record", message.partition(), message.offset(), message.timestamp()[1], message.key(), message.value(), header)


def poll(job: Job, consumer: Consumer) -> None:
    while not job.stopped.is_set():
        if (message := consumer.poll(0.2)) is not None:
            report(job, message)
    consumer.close()


def transact(job: Job) -> None:
    producer = Producer(librdkafka_settings(job))
    consumer = Consumer({"group.id": job.options["group"]})
    producer.init_transactions()
    for step in job.steps():
        match step:
            case ["begin"]:
                producer.begin_transaction()
            case ["write", topic, value]:
                producer.produce(topic, value, value, headers=[("key", value)])
                producer.flush()
            case ["offset", offset]:
                offsets = [TopicPartition(job.topic, 0, int(offset))]
                producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata())
            case ["commit"]:
                producer.commit_transaction()
            case ["abort"]:
                producer.abort_transaction()
    consumer.close()


def split(job: Job) -> None:
    producer = Producer(librdkafka_settings(job))
    producer.init_transactions()
    settings = job.settings(servers="bootstrap.servers", group="group.id", session="session.timeout.ms")
    numbers = itertools.count(1)
    with closing(Consumer(settings | {"auto.offset.reset": "earliest", "enable.auto.commit": False})) as consumer:
        batch: list[Message] = []
        # After a rebalance, the consumer reads these messages again or another member does.
        consumer.subscribe([job.topic], on_revoke=lambda *_: batch.clear())
        while not job.stopped.is_set():
            while len(batch) < 20 and (message := consumer.poll(0 if batch else 0.2)) is not None:
                if message.error():
                    raise KafkaException(message.error())
                batch.append(message)
            while batch:
                write_words(job, producer, consumer, batch)
                if next(numbers) % job.number("abort"):
                    producer.commit_transaction()
                    job.report("finished")
                    batch.clear()
                else:
                    producer.abort_transaction()


def write_words(job: Job, producer: Producer, consumer: Consumer, batch: list[Message]) -> None:
    producer.begin_transaction()
    for message in batch:
        for word in (message.value() or b"").split():
            producer.produce(job.options["output"], word, word, headers=[("key", word)])
    ends = {it.partition() or 0: (it.offset() or 0) + 1 for it in batch}
    offsets = [TopicPartition(job.topic, partition, end) for partition, end in ends.items()]
    # If librdkafka has dropped the broker that it cached as the group's coordinator, this call hangs despite its timeout. That
    # happens when the broker leaves the metadata, or when all brokers are down. Only a new process helps.
    timeout = job.number("timeout") / 1000
    faulthandler.dump_traceback_later(timeout + 3, exit=True)
    try:
        producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), timeout)
    finally:
        faulthandler.cancel_dump_traceback_later()
    producer.flush()


def create(job: Job) -> None:
    admin = AdminClient(librdkafka_settings(job))
    topic = NewTopic(job.topic, job.number("partitions"), config={"retention.ms": job.options["retention"]})
    admin.create_topics([topic])[job.topic].result()


def grow(job: Job) -> None:
    admin = AdminClient(librdkafka_settings(job))
    admin.create_partitions([NewPartitions(job.topic, job.number("partitions"))])[job.topic].result()


def configure(job: Job) -> None:
    admin = AdminClient(librdkafka_settings(job))
    change = ConfigEntry("retention.ms", job.options["retention"], incremental_operation=AlterConfigOpType.SET)
    resource = ConfigResource(ResourceType.TOPIC, job.topic, incremental_configs=[change])
    admin.incremental_alter_configs([resource])[resource].result()


def describe(job: Job) -> None:
    admin = AdminClient(librdkafka_settings(job))
    resource = ConfigResource(ResourceType.TOPIC, job.topic)
    configs = admin.describe_configs([resource])[resource].result()
    job.report("topic", len(admin.list_topics().topics[job.topic].partitions), configs["retention.ms"].value)


def delete(job: Job) -> None:
    admin = AdminClient(librdkafka_settings(job))
    admin.delete_topics([job.topic])[job.topic].result()


serve(produce, consume, read, share, transact, split, create, grow, configure, describe, delete)
