"""The command loop of the Python drivers. ../../README.md describes the commands."""

import os
import queue
import ssl
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

_output = threading.Lock()


class Message(NamedTuple):
    time: int
    key: bytes
    value: bytes


class Job:
    """One running command."""

    def __init__(self, name: str, options: dict[str, str]) -> None:
        self.name = name
        self.options = options
        self.topic = options["topic"]
        self.stopped = threading.Event()
        self.inbox: queue.SimpleQueue[Message | None] = queue.SimpleQueue()
        self.step_inbox: queue.SimpleQueue[list[str] | None] = queue.SimpleQueue()

    def number(self, option: str) -> int:
        return int(self.options[option])

    def messages(self) -> Iterator[Message]:
        return iter(self.inbox.get, None)

    def steps(self) -> Iterator[list[str]]:
        """Yields the steps of `transact`. A step has finished when the caller asks for the next."""
        for step in iter(self.step_inbox.get, None):
            yield step
            self.report("finished")

    def settings(self, **names: str) -> dict[str, Any]:
        """Returns the options that are set, under the client's names for them."""
        values = {name: self.options[option] for option, name in names.items() if option in self.options}
        return {name: int(value) if value.isdigit() else value for name, value in values.items()}

    def report(self, *fields: object) -> None:
        line = "\t".join(field.decode() if isinstance(field, bytes) else str(field) for field in (self.name, *fields))
        with _output:
            print(line, flush=True)

    def run(self, command: Callable[[Job], None]) -> None:
        try:
            command(self)
        except Exception as error:  # noqa: BLE001 - the scenario decides whether an error was expected
            traceback.print_exc()
            self.report("failed", repr(error))
        else:
            self.report("done")


def connection_settings(job: Job) -> dict[str, Any]:
    """Returns the settings that kafka-python and aiokafka have in common."""
    settings = job.settings(
        servers="bootstrap_servers", mechanism="sasl_mechanism", user="sasl_plain_username", password="sasl_plain_password"
    )
    if "mechanism" in job.options:
        settings["security_protocol"] = "SASL_PLAINTEXT"
    if "ca" in job.options:
        context = ssl.create_default_context(cafile=job.options["ca"])
        context.load_cert_chain(job.options["cert"], job.options["key"])
        settings |= {"security_protocol": "SSL", "ssl_context": context}
    return settings


def librdkafka_settings(job: Job) -> dict[str, Any]:
    """Returns the settings of kcat and confluent-kafka."""
    settings = job.settings(
        servers="bootstrap.servers",
        mechanism="sasl.mechanism",
        user="sasl.username",
        password="sasl.password",
        ca="ssl.ca.location",
        cert="ssl.certificate.location",
        key="ssl.key.location",
        codec="compression.type",
        idempotent="enable.idempotence",
        instance="group.instance.id",
        session="session.timeout.ms",
        protocol="group.protocol",
        id="transactional.id",
        timeout="transaction.timeout.ms",
        isolation="isolation.level",
        refresh="topic.metadata.refresh.interval.ms",
    )
    if "mechanism" in job.options:
        settings["security.protocol"] = "SASL_PLAINTEXT"
    if "token_url" in job.options:
        settings["sasl.oauthbearer.method"] = "oidc"
        settings["sasl.oauthbearer.token.endpoint.url"] = job.options["token_url"]
        settings["sasl.oauthbearer.client.id"] = settings.pop("sasl.username")
        settings["sasl.oauthbearer.client.secret"] = settings.pop("sasl.password")
    if "ca" in job.options:
        settings["security.protocol"] = "SSL"
    if "refresh" in job.options:
        # By default the metadata expires after three refresh intervals.
        settings["metadata.max.age.ms"] = 900_000
    if "group" in job.options:
        settings["auto.offset.reset"] = "earliest"
    if job.options.get("assignor") == "cooperative":
        settings["partition.assignment.strategy"] = "cooperative-sticky"
    return settings


def serve(*commands: Callable[[Job], None]) -> None:
    """Runs each command in a thread of its own, and exits when the input ends."""
    by_name = {command.__name__: command for command in commands}
    jobs: dict[str, Job] = {}
    for line in sys.stdin:
        name, command, *rest = line.rstrip("\n").split("\t")
        if command == "send":
            jobs[name].inbox.put(Message(int(rest[0]), rest[1].encode(), rest[2].encode()))
        elif command == "step":
            jobs[name].step_inbox.put(rest)
        elif command == "stop":
            jobs[name].stopped.set()
            jobs[name].inbox.put(None)
            jobs[name].step_inbox.put(None)
        else:
            jobs[name] = Job(name, dict(option.split("=", 1) for option in rest))
            threading.Thread(target=jobs[name].run, args=[by_name[command]]).start()
    os._exit(0)
