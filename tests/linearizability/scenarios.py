"""Records histories of lookups and publishes while each of three nodes fails in turn, and checks them with Porcupine."""

import json
import signal
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from dataclasses import asdict
from functools import partial

from tests.harktest.cluster import Cluster
from tests.harktest.faults.network import Network
from tests.harktest.node import Node
from tests.harktest.options import OPTIONS, ROOT
from tests.harktest.processes import run
from tests.harktest.suite import Suite
from tests.harktest.threads import in_background
from tests.harktest.waiting import expect, until
from tests.harktest.world import World

from .clients import TOPIC, Clients

CHECKER = ROOT / "target/linearizability-checker"
WRITERS = 4
# Long enough for a failover, and for lookups on the failed node that begin after it.
FAULT_SECONDS = 10

SUITE = Suite("linearizability", World, at_once=1, slow_at_once=2)

Body = Callable[[World], None]
Fault = Callable[[Node], AbstractContextManager[None]]


def scenario(body: Body) -> Body:
    SUITE.add(body, body, marks=["slow"])
    return body


@scenario
def histories_are_linearizable_under_kills_pauses_and_cuts(world: World) -> None:
    with cluster_in_network(world, "faults") as (cluster, network):
        clients = Clients(cluster.nodes, trusting=False)
        record(cluster, clients, [network.isolated, paused, killed])
    expect(verdict(world, "faults", clients), "Ok", "the verdict")

    counts = Counter((it.kind, it.conflict) for it in clients.history)
    print(dict(counts), f"and {clients.marked_lookups} lookups that were marked as outdated")
    assert len(counts) == 4 and clients.marked_lookups > 0


@scenario
def a_history_that_ignores_the_marks_is_not_linearizable(world: World) -> None:
    """Shows that the faults provoke old values, and that the checker finds them."""
    with cluster_in_network(world, "control") as (cluster, network):
        clients = Clients(cluster.nodes, trusting=True)
        record(cluster, clients, [network.isolated])
    expect(verdict(world, "control", clients), "Illegal", "the verdict")


@contextmanager
def cluster_in_network(world: World, name: str) -> Iterator[tuple[Cluster, Network]]:
    cluster = world.new_cluster(name)
    # Nodes that listen on other addresses than loopback need a certificate.
    secrets = world.directory / f"{name}-secrets"
    run([world.program, "init", "--any", "--dir", secrets])
    with Network(cluster.nodes) as network:
        try:
            cluster.start("--failure-timeout=2s", "--cluster-dir", secrets / "node-any")
            cluster.create_topic(TOPIC, partitions=3)
            yield cluster, network
        finally:
            cluster.kill()


def record(cluster: Cluster, clients: Clients, faults: list[Fault]) -> None:
    writers = [in_background(partial(clients.write, n)) for n in range(WRITERS)]
    readers = [in_background(partial(clients.read, n, node)) for n, node in enumerate(cluster.nodes, WRITERS)]
    try:
        for fault in faults:
            for node in cluster.nodes:
                wait_for_operations(clients)
                with fault(node):
                    time.sleep(FAULT_SECONDS)
                cluster.wait_until_healthy()
        wait_for_operations(clients)
    finally:
        clients.stopping.set()

    for client in writers + readers:
        client.result(OPTIONS.deadline)


def wait_for_operations(clients: Clients) -> None:
    target = len(clients.history) + 200
    until("the clients make progress", lambda: len(clients.history) >= target)


@contextmanager
def paused(node: Node) -> Iterator[None]:
    node.signal(signal.SIGSTOP)
    yield
    node.signal(signal.SIGCONT)


@contextmanager
def killed(node: Node) -> Iterator[None]:
    node.kill()
    yield
    node.start()


def verdict(world: World, name: str, clients: Clients) -> str:
    path = world.directory / f"{name}.json"
    path.write_text(json.dumps([asdict(it) for it in clients.history]))
    return run([CHECKER, path]).strip()
