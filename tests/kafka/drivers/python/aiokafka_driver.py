"""Drives aiokafka. Each command has an event loop of its own."""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from functools import wraps

from aiokafka import AIOKafkaConsumer, AIOKafkaProducer, TopicPartition
from aiokafka.admin import AIOKafkaAdminClient, NewPartitions, NewTopic
from aiokafka.admin.config_resource import ConfigResource, ConfigResourceType
from aiokafka.errors import for_code
from jobs import Job, connection_settings, serve


def blocking(command: Callable[[Job], Coroutine[None, None, None]]) -> Callable[[Job], None]:
    return wraps(command)(lambda job: asyncio.run(command(job)))


@blocking
async def produce(job: Job) -> None:
    codec = None if job.options.get("codec") == "none" else job.options.get("codec")
    # The default is `acks=1`, with which a change of leader may lose acknowledged messages.
    async with AIOKafkaProducer(**connection_settings(job), compression_type=codec, acks="all") as producer:
        messages = await asyncio.to_thread(list, job.messages())
        sent = [
            await producer.send(job.topic, value, key, timestamp_ms=time, headers=[("key", key)]) for time, key, value in messages
        ]
        for message, receipt in zip(messages, await asyncio.gather(*sent), strict=True):
            job.report("acked", receipt.partition, receipt.offset, message.value)


@blocking
async def consume(job: Job) -> None:
    settings = job.settings(
        group="group_id", instance="group_instance_id", session="session_timeout_ms", isolation="isolation_level"
    )
    # The default of ten seconds is too short for a busy machine.
    settings.setdefault("session_timeout_ms", 30_000)
    async with AIOKafkaConsumer(job.topic, **connection_settings(job), **settings, auto_offset_reset="earliest") as consumer:
        await poll(job, consumer)


@blocking
async def read(job: Job) -> None:
    settings = job.settings(isolation="isolation_level")
    async with AIOKafkaConsumer(**connection_settings(job), **settings, auto_offset_reset="earliest") as consumer:
        partition = TopicPartition(job.topic, 0)
        consumer.assign([partition])
        if "time" in job.options:
            offsets = await consumer.offsets_for_times({partition: job.number("time")})
            consumer.seek(partition, offsets[partition].offset)
        await poll(job, consumer)


async def poll(job: Job, consumer: AIOKafkaConsumer) -> None:
    while not job.stopped.is_set():
        for records in (await consumer.getmany(timeout_ms=500)).values():
            for it in records:
                job.report("record", it.partition, it.offset, it.timestamp, it.key, it.value, dict(it.headers)["key"])


@blocking
async def transact(job: Job) -> None:
    steps = job.steps()
    async with AIOKafkaProducer(**connection_settings(job), transactional_id=job.options["id"]) as producer:
        while step := await asyncio.to_thread(lambda: next(steps, None)):
            match step:
                case ["begin"]:
                    await producer.begin_transaction()
                case ["write", topic, value]:
                    await producer.send_and_wait(topic, value.encode(), value.encode(), headers=[("key", value.encode())])
                case ["offset", offset]:
                    await producer.send_offsets_to_transaction({TopicPartition(job.topic, 0): int(offset)}, job.options["group"])
                case ["commit"]:
                    await producer.commit_transaction()
                case ["abort"]:
                    await producer.abort_transaction()


@asynccontextmanager
async def admin_of(job: Job) -> AsyncIterator[AIOKafkaAdminClient]:
    admin = AIOKafkaAdminClient(**connection_settings(job))
    try:
        await admin.start()
        yield admin
    finally:
        await admin.close()


def check(code: int) -> None:
    if code:
        raise for_code(code)()


@blocking
async def create(job: Job) -> None:
    async with admin_of(job) as admin:
        topic = NewTopic(job.topic, job.number("partitions"), 3, topic_configs={"retention.ms": job.options["retention"]})
        check((await admin.create_topics([topic])).topic_errors[0][1])


@blocking
async def grow(job: Job) -> None:
    async with admin_of(job) as admin:
        await admin.create_partitions({job.topic: NewPartitions(job.number("partitions"))})


@blocking
async def configure(job: Job) -> None:
    async with admin_of(job) as admin:
        resource = ConfigResource(ConfigResourceType.TOPIC, job.topic, {"retention.ms": job.options["retention"]})
        [response] = await admin.alter_configs([resource])
        check(response.resources[0][0])


@blocking
async def describe(job: Job) -> None:
    async with admin_of(job) as admin:
        [topic] = await admin.describe_topics([job.topic])
        [response] = await admin.describe_configs([ConfigResource(ConfigResourceType.TOPIC, job.topic)])
        configs = {name: value for name, value, *_ in response.resources[0][4]}
        job.report("topic", len(topic["partitions"]), configs["retention.ms"])


@blocking
async def delete(job: Job) -> None:
    async with admin_of(job) as admin:
        check((await admin.delete_topics([job.topic])).topic_error_codes[0][1])


serve(produce, consume, read, transact, create, grow, configure, describe, delete)
