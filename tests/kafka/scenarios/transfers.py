"""Transfers between accounts, which transactional workers book while nodes and workers fail."""

import random
import signal
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path

from tests.harktest import processes
from tests.harktest.cluster import Cluster
from tests.harktest.faults.network import Network
from tests.harktest.kafka_drivers import CLIENTS, Driver, Job, Message, wait_for_values
from tests.harktest.node import Node
from tests.harktest.options import OPTIONS
from tests.harktest.processes import run
from tests.harktest.threads import in_background
from tests.harktest.waiting import Failure, NotYet, eventually, expect, expect_none, until

from .faults import FAILURE_TIMEOUT, wait_until_missed
from .load import repeated
from .suite import KafkaWorld, scenario
from .transactions import committed_offsets, end_offsets, kcat_to_end

# Java and franz-go use the second version of the protocol, and confluent-kafka uses the first.
WORKERS = ["java", "confluent-kafka", "franz-go"]
TRANSFERS, LEDGER, GROUP = "transfers", "ledger", "bookkeeping"
ACCOUNTS = 10
PARTITIONS = 6
# Each worker aborts every fifth transaction. A paused worker loses its session first, and then its transaction.
WORKER_OPTIONS = {"group": GROUP, "output": LEDGER, "abort": 5, "session": 8000, "timeout": 12_000}

Fault = Callable[[], AbstractContextManager[None]]


class Customers:
    """Orders twenty transfers a second. A transfer is a debit and a credit, each in the form NUMBER:ACCOUNT:AMOUNT."""

    def __init__(self, producer: Job) -> None:
        self.entries: list[str] = []
        self._producer = producer
        self._stopping = threading.Event()
        self._ordering = in_background(self._order)

    def _order(self) -> None:
        while not self._stopping.wait(0.05):
            number, amount = len(self.entries) // 2, random.randint(1, 100)
            payer, payee = random.sample(range(ACCOUNTS), 2)
            entries = [f"{number}:{payer}:{-amount}", f"{number}:{payee}:{amount}"]
            self._producer.send([Message(int(time.time() * 1000), str(number), " ".join(entries))])
            self.entries += entries

    def stop(self) -> None:
        self._stopping.set()
        self._ordering.result()
        expect(len(self._producer.stop().receipts()), len(self.entries) // 2, "acknowledged transfers")


class Worker:
    """A process that books transfers. After any error it is restarted."""

    def __init__(self, client: str, cluster: Cluster, directory: Path) -> None:
        self.name = f"worker-{client}"
        self._client = replace(next(it for it in CLIENTS if it.name == client), name=self.name)
        self._cluster = cluster
        self._directory = directory
        self._jobs: list[Job] = []
        self._start()

    def _start(self) -> None:
        self._driver = Driver(self._client, self._directory)
        self._jobs.append(self._driver.start("split", self._cluster.servers, TRANSFERS, id=self.name, **WORKER_OPTIONS))

    def restart_if_failed(self) -> None:
        if self._jobs[-1].ended.is_set():
            record(self._directory, f"{self.name} restarts after: {self._jobs[-1].error}")
            self.kill()
            self._start()

    def commits(self) -> int:
        return sum(job.finished for job in self._jobs)

    @contextmanager
    def killed(self) -> Iterator[None]:
        self.kill()
        self._start()
        yield

    @contextmanager
    def paused(self) -> Iterator[None]:
        self._driver.process.send_signal(signal.SIGSTOP)
        yield
        self._driver.process.send_signal(signal.SIGCONT)

    def kill(self) -> None:
        processes.kill(self._driver.process)


@scenario(slow=True)
def transfers(world: KafkaWorld) -> None:
    """Each transfer is booked exactly once, so the balances add up to zero. No reader ever sees anything else."""
    cluster = world.new_cluster("transfers")
    # Nodes that listen on other addresses than loopback need a certificate.
    secrets = world.directory / "transfers-secrets"
    run([world.program, "init", "--any", "--dir", secrets])
    with Network(cluster.nodes) as network:
        cluster.start(FAILURE_TIMEOUT, "--cluster-dir", secrets / "node-any")
        for topic in TRANSFERS, LEDGER:
            cluster.create_topic(topic, PARTITIONS)
        franz = world.driver("franz-go")
        # Unlike the others, this producer retries without a time limit.
        customers = Customers(franz.start("produce", cluster.servers, TRANSFERS))
        auditor = world.driver("java").start("consume", cluster.servers, LEDGER, group="audit", isolation="read_committed")
        workers = [Worker(client, cluster, world.directory) for client in WORKERS]

        def wait_for_bookings(running: list[Worker]) -> None:
            """Waits until each running worker has committed, and the auditor has seen all transfers ordered so far."""
            ordered, commits = set(customers.entries), {it: it.commits() for it in running}

            def check() -> None:
                for worker in running:
                    worker.restart_if_failed()
                expect_none([it.name for it in running if it.commits() == commits[it]], "workers commit nothing")
                expect_none(ordered.difference(auditor.values()), "entries did not reach the auditor")

            eventually(check)
            expect_none(repeated(seen_by(auditor)), "entries reached the auditor from two positions")

        wait_for_bookings(workers)
        end = time.monotonic() + OPTIONS.transfer_seconds
        for name, fault, victim in faults(cluster, network, workers):
            record(world.directory, name)
            try:
                with fault():
                    wait_for_bookings([it for it in workers if it is not victim])
                cluster.wait_until_healthy()
                wait_for_bookings(workers)
            except Failure as error:
                raise Failure(f"{name}: {error}") from None
            if time.monotonic() > end:
                break
        customers.stop()

        def check_offsets() -> None:
            for worker in workers:
                worker.restart_if_failed()
            expect(sum(committed_offsets(cluster, GROUP)), len(customers.entries) // 2, "sum of the committed offsets")

        eventually(check_offsets)
        for worker in workers:
            worker.kill()
        check_ledger(cluster, auditor, customers.entries)
        record(
            world.directory, f"{len(customers.entries) // 2} transfers, commits: { {it.name: it.commits() for it in workers} }"
        )
        for node in cluster.nodes:
            node.signal(signal.SIGKILL)


def faults(cluster: Cluster, network: Network, workers: list[Worker]) -> Iterator[tuple[str, Fault, Worker | None]]:
    """Yields rounds with each kind of fault in random order: its description, the fault, and the worker that it stops."""
    # First each node is isolated, and so every coordinator and leader.
    for node in cluster.nodes:
        yield f"isolate {node.data.name}", partial(node_isolated, cluster, network, node), None
    while True:
        a, b, c = random.choices(cluster.nodes, k=3)
        killed, paused = random.choices(workers, k=2)
        kinds: list[tuple[str, Fault, Worker | None]] = [
            (f"kill {a.data.name}", partial(node_killed, a), None),
            (f"pause {b.data.name}", partial(node_paused, cluster, b), None),
            (f"isolate {c.data.name}", partial(node_isolated, cluster, network, c), None),
            ("kill all nodes", partial(cluster_killed, cluster), None),
            (f"kill {killed.name}", killed.killed, None),
            (f"pause {paused.name}", paused.paused, paused),
        ]
        yield from random.sample(kinds, len(kinds))


@contextmanager
def node_killed(node: Node) -> Iterator[None]:
    node.kill()
    yield
    node.start()


@contextmanager
def node_paused(cluster: Cluster, node: Node) -> Iterator[None]:
    """Resumes the node once it has been replaced, while clients still wait for its answers."""
    node.signal(signal.SIGSTOP)
    wait_until_missed(cluster, node)
    node.signal(signal.SIGCONT)
    yield


@contextmanager
def node_isolated(cluster: Cluster, network: Network, node: Node) -> Iterator[None]:
    with network.isolated(node):
        wait_until_missed(cluster, node)
        yield


@contextmanager
def cluster_killed(cluster: Cluster) -> Iterator[None]:
    for node in cluster.nodes:
        node.kill()
    for node in cluster.nodes:
        node.start()
    yield


def check_ledger(cluster: Cluster, auditor: Job, ordered: list[str]) -> None:
    wait_for_values([auditor], ordered)
    # Otherwise a transaction of a killed worker could hide a second booking.
    ends = partial(end_offsets, cluster, LEDGER, PARTITIONS)
    until("no transaction is open", lambda: ends("read_committed") == ends("read_uncommitted"))
    check_entries(seen_by(auditor.stop()), ordered, "the auditor")
    check_entries([it["message"] for it in eventually(lambda: cluster.records(LEDGER))], ordered, "HTTP")
    check_entries(eventually(lambda: kcat_to_end(cluster, LEDGER)), ordered, "kcat")
    uncommitted = eventually(lambda: kcat_to_end(cluster, LEDGER, "read_uncommitted"))
    try:
        check_entries(uncommitted, ordered, "read_uncommitted")
    except NotYet:
        return
    raise Failure("the check does not notice the entries of aborted transactions")


def check_entries(entries: list[str], ordered: list[str], reader: str) -> None:
    expect(sum(int(entry.split(":")[2]) for entry in entries), 0, f"sum of the balances for {reader}")
    expect_none(list(Counter(ordered) - Counter(entries)), f"entries are missing for {reader}")
    expect_none(list(Counter(entries) - Counter(ordered)), f"entries are repeated or unknown for {reader}")


def seen_by(auditor: Job) -> list[str]:
    """Returns each entry once for each of its positions. After a rebalance an entry may come again, but from the same one."""
    return [value for value, _ in {(record.message.value, record.position) for record in auditor.records()}]


def record(directory: Path, event: str) -> None:
    with (directory / "transfers.log").open("a") as log:
        print(time.strftime("%H:%M:%S", time.gmtime()), event, file=log)
