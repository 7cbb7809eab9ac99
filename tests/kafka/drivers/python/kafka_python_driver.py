"""Drives kafka-python."""

import threading
from contextlib import closing
from functools import partial
from typing import Any

from jobs import Job, connection_settings, serve
from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer, OffsetAndMetadata, TopicPartition
from kafka.admin import ConfigResource, ConfigResourceType
from kafka.coordinator.assignors.cooperative_sticky import CooperativeStickyAssignor
from kafka.protocol.schemas.fields.struct import StructField


def compile_one_decoder_at_a_time() -> None:
    """Avoids a race in kafka-python 3.0.12: two threads that compile the same decoder can break it for the whole process."""
    compile_decoder = StructField.compiled_decode_from
    lock = threading.RLock()

    def locked(*arguments: Any, **options: Any) -> Any:
        with lock:
            return compile_decoder(*arguments, **options)

    StructField.compiled_decode_from = locked


def produce(job: Job) -> None:
    def delivered(value: bytes, receipt: Any) -> None:
        job.report("acked", receipt.partition, receipt.offset, value)

    codec = None if job.options.get("codec") == "none" else job.options.get("codec")
    with closing(KafkaProducer(**connection_settings(job), compression_type=codec)) as producer:
        for time, key, value in job.messages():
            sent = producer.send(job.topic, value=value, key=key, headers=[("key", key)], timestamp_ms=time)
            sent.add_callback(partial(delivered, value))
            sent.add_errback(lambda error: job.report("failed", repr(error)))
        producer.flush()


def consume(job: Job) -> None:
    settings = job.settings(
        group="group_id", instance="group_instance_id", session="session_timeout_ms", isolation="isolation_level"
    )
    if job.options.get("assignor") == "cooperative":
        settings["partition_assignment_strategy"] = [CooperativeStickyAssignor]
    poll(job, KafkaConsumer(job.topic, **connection_settings(job), **settings, auto_offset_reset="earliest"))


def read(job: Job) -> None:
    consumer = KafkaConsumer(**connection_settings(job), **job.settings(isolation="isolation_level"))
    partition = TopicPartition(job.topic, 0)
    consumer.assign([partition])
    if "time" in job.options:
        consumer.seek(partition, consumer.offsets_for_times({partition: job.number("time")})[partition].offset)
    else:
        consumer.seek_to_beginning()
    poll(job, consumer)


def poll(job: Job, consumer: KafkaConsumer) -> None:
    # kafka-python discards a join that ends between two polls, and starts another rebalance. So a poll waits long whenever
    # a join is possible: at the start, and in the scenarios with several members, where messages keep arriving.
    timeout_ms = 120_000
    with closing(consumer):
        while not job.stopped.is_set():
            for records in consumer.poll(timeout_ms=timeout_ms).values():
                if not job.options.keys() & {"assignor", "instance"}:
                    timeout_ms = 500
                for it in records:
                    job.report("record", it.partition, it.offset, it.timestamp, it.key, it.value, dict(it.headers)["key"])


def transact(job: Job) -> None:
    with closing(KafkaProducer(**connection_settings(job), transactional_id=job.options["id"])) as producer:
        producer.init_transactions()
        for step in job.steps():
            match step:
                case ["begin"]:
                    producer.begin_transaction()
                case ["write", topic, value]:
                    producer.send(topic, value=value.encode(), key=value.encode(), headers=[("key", value.encode())]).get()
                case ["offset", offset]:
                    offsets = {TopicPartition(job.topic, 0): OffsetAndMetadata(int(offset))}
                    producer.send_offsets_to_transaction(offsets, job.options["group"])
                case ["commit"]:
                    producer.commit_transaction()
                case ["abort"]:
                    producer.abort_transaction()


def admin_of(job: Job) -> closing[KafkaAdminClient]:
    return closing(KafkaAdminClient(**connection_settings(job)))


def create(job: Job) -> None:
    with admin_of(job) as admin:
        configs = {"retention.ms": job.options["retention"]}
        admin.create_topics({job.topic: {"num_partitions": job.number("partitions"), "configs": configs}})


def grow(job: Job) -> None:
    with admin_of(job) as admin:
        admin.create_partitions({job.topic: job.number("partitions")})


def configure(job: Job) -> None:
    with admin_of(job) as admin:
        admin.alter_configs([ConfigResource(ConfigResourceType.TOPIC, job.topic, {"retention.ms": job.options["retention"]})])


def describe(job: Job) -> None:
    with admin_of(job) as admin:
        [topic] = admin.describe_topics([job.topic])
        configs = admin.describe_configs([ConfigResource(ConfigResourceType.TOPIC, job.topic)])
        job.report("topic", len(topic["partitions"]), configs["topic"][job.topic]["retention.ms"]["value"])


def delete(job: Job) -> None:
    with admin_of(job) as admin:
        admin.delete_topics([job.topic])


compile_one_decoder_at_a_time()
serve(produce, consume, read, transact, create, grow, configure, describe, delete)
