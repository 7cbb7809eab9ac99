"""The Kafka clients, and the scenarios' side of their drivers' protocol. See ../kafka/README.md."""

import itertools
import os
import sys
import threading
from collections.abc import Iterable
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from . import processes
from .options import OPTIONS, ROOT
from .processes import Command
from .waiting import Failure, NotYet, eventually, expect, expect_none

DRIVERS = ROOT / "tests/kafka/drivers"
INSTALLED = ROOT / "target/kafka"


def java(libraries: str, *arguments: str | Path) -> Command:
    """Returns a command for a JVM that starts quickly, with the jars and classes in one directory of the installation."""
    classes = os.pathsep.join([str(INSTALLED / libraries), str(INSTALLED / libraries / "*")])
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx1g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
    return ["java", *options, "-Dorg.slf4j.simpleLogger.showDateTime=true", "-cp", classes, *arguments]


@dataclass(frozen=True)
class Client:
    name: str
    command: Command
    memberships: tuple[str, ...] = ("eager", "cooperative", "static")
    # True if the client has the consumer group protocol of KIP-848.
    reconciles: bool = False


CLIENTS = [
    Client("kcat", [sys.executable, DRIVERS / "python/kcat_driver.py"]),
    Client("confluent-kafka", [sys.executable, DRIVERS / "python/confluent_driver.py"], reconciles=True),
    Client("kafka-python", [sys.executable, DRIVERS / "python/kafka_python_driver.py"]),
    Client("aiokafka", [sys.executable, DRIVERS / "python/aiokafka_driver.py"], ("eager", "static")),
    Client("kafkajs", ["node", DRIVERS / "node/driver.js"], ("eager",)),
    Client("franz-go", [INSTALLED / "go-driver", "franz-go"], reconciles=True),
    Client("sarama", [INSTALLED / "go-driver", "sarama"]),
    Client("kafka-go", [INSTALLED / "go-driver", "kafka-go"], ("eager",)),
    Client("java", java("client", "Driver"), reconciles=True),
]


class Message(NamedTuple):
    time: int
    key: str
    value: str


class Position(NamedTuple):
    partition: int
    offset: int


class Record(NamedTuple):
    position: Position
    message: Message
    header: str


class Job:
    """A command that runs in a driver, and its reports so far. Reading them raises the command's error, if it has failed."""

    def __init__(self, driver: Driver, name: str, description: str) -> None:
        self.name = name
        self.description = description
        self.error: str | None = None
        self.ended = threading.Event()
        # The steps of `transact` that have succeeded, or the transactions that `split` has committed.
        self.finished = 0
        # The value and the delivery count of each record that `share` has received.
        self.deliveries: list[tuple[str, int]] = []
        self._driver = driver
        self._receipts: dict[str, Position] = {}
        self._records: list[Record] = []
        self._topic: tuple[int, int] | None = None

    def on_report(self, fields: list[str]) -> None:
        match fields:
            case ["acked", partition, offset, value]:
                self._receipts[value] = Position(int(partition), int(offset))
            case ["record", partition, offset, time, key, value, header]:
                self._records.append(Record(Position(int(partition), int(offset)), Message(int(time), key, value), header))
            case ["delivery", value, count]:
                self.deliveries.append((value, int(count)))
            case ["topic", partitions, retention]:
                self._topic = int(partitions), int(retention)
            case ["finished"]:
                self.finished += 1
            case ["done"]:
                self.ended.set()
            case _:
                self.error = self.error or " ".join(fields)
                self.ended.set()

    def send(self, messages: Iterable[Message]) -> Job:
        self._driver.write([self.name, "send", *message] for message in messages)
        return self

    def run(self, *steps: str) -> Job:
        """Runs steps of `transact`, and waits for the last."""
        expected = self.finished + len(steps)
        self._driver.write([self.name, "step", *step.split()] for step in steps)

        def check() -> None:
            self._check()
            expect(self.finished, expected, f"finished steps of {self.description}, ending with {steps}")

        eventually(check)
        return self

    def stop(self) -> Job:
        self._driver.write([[self.name, "stop"]])
        return self.wait()

    def wait(self) -> Job:
        if not self.ended.wait(OPTIONS.deadline):
            raise Failure(f"{self.description} did not end in {OPTIONS.deadline} s")
        self._check()
        return self

    def receipts(self) -> dict[str, Position]:
        self._check()
        return self._receipts.copy()

    def records(self) -> list[Record]:
        self._check()
        return self._records.copy()

    def values(self) -> list[str]:
        return [record.message.value for record in self.records()]

    def topic(self) -> tuple[int, int] | None:
        """Waits for `describe`, and returns the partitions and the retention. The node may not know the topic yet."""
        self.ended.wait(OPTIONS.deadline)
        self._check(NotYet)
        return self._topic

    def _check(self, failure: type[Failure] = Failure) -> None:
        if self.error:
            raise failure(f"{self.description}: {self.error}")


class Driver:
    """The process that runs all commands of one client."""

    def __init__(self, client: Client, directory: Path) -> None:
        self.name = client.name
        self.process = processes.start(client.command, directory / f"{client.name}.log", piped=True)
        self._jobs: dict[str, Job] = {}
        self._names = itertools.count()
        self._input_lock = threading.Lock()
        threading.Thread(target=self._read_reports, daemon=True).start()

    def start(self, command: str, servers: str, topic: str, **options: object) -> Job:
        name = str(next(self._names))
        job = self._jobs[name] = Job(self, name, f"{self.name}, job {name} ({command} {topic})")
        self.write([[name, command, f"servers={servers}", f"topic={topic}", *(f"{key}={it}" for key, it in options.items())]])
        return job

    def write(self, lines: Iterable[list[object]]) -> None:
        assert self.process.stdin
        # If the driver has exited, its jobs report that.
        with self._input_lock, suppress(BrokenPipeError, ValueError):
            self.process.stdin.writelines("\t".join(map(str, fields)) + "\n" for fields in lines)
            self.process.stdin.flush()

    def _read_reports(self) -> None:
        for number, line in enumerate(self.process.stdout or []):
            # Not earlier: on a busy machine, a JVM with a low priority needs longer than its client's timeouts to load its classes.
            if number == 0:
                processes.lower_priority(self.process)
            name, *fields = line.rstrip("\n").split("\t")
            self._jobs[name].on_report(fields)
        for job in list(self._jobs.values()):
            if not job.ended.is_set():
                job.on_report(["the driver has exited"])


def wait_for_values(consumers: list[Job], values: Iterable[str], missing_max: int = 0) -> None:
    """Waits until each value, except at most `missing_max`, has reached one of the consumers."""
    wanted = set(values)
    what = f"messages did not reach {consumers[0].description}"

    def check() -> None:
        missing = wanted.difference(*(consumer.values() for consumer in consumers))
        if len(missing) > missing_max:
            expect_none(missing, what)

    eventually(check)
