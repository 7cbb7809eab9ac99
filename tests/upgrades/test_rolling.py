"""Replaces the program of a running cluster node by node, and then returns to the first one.

The other program, `--upgrade-from`, is an earlier release or a build for another architecture.
"""

import itertools
from pathlib import Path

import pytest

from tests.harktest.cluster import Cluster
from tests.harktest.options import OPTIONS
from tests.harktest.processes import Command, run
from tests.harktest.waiting import eventually, expect

MODES = ("leader", "gossip")


@pytest.mark.slow
@pytest.mark.parametrize(("store", "is_encrypted"), [("log", False), ("log", True), ("sqlite", False)])
def test_each_program_continues_with_the_data_of_the_other(tmp_path: Path, store: str, is_encrypted: bool) -> None:
    if not OPTIONS.upgrade_from:
        pytest.skip("needs --upgrade-from")

    options: list[str | Path] = ["--store", store, "--failure-timeout=3s"]
    if is_encrypted:
        key = tmp_path / "key"
        key.touch(0o600)
        key.write_text("1:" + "7" * 64)
        options += ["--encryption-key-file", key]

    cluster = Cluster(OPTIONS.upgrade_from, tmp_path, "node")
    try:
        roll_there_and_back(cluster.start(*options), OPTIONS.upgrade_from)
    finally:
        cluster.kill()


def roll_there_and_back(cluster: Cluster, first: Path) -> None:
    for mode in MODES:
        cluster.create_topic(mode, 3 if mode == "leader" else None, mode)
    published = exchange(cluster, "start")

    for step, (program, node) in enumerate(itertools.product([OPTIONS.hark, first], cluster.nodes)):
        # The first program can take over only after a clean stop.
        node.stop()
        node.program = program
        node.start()
        cluster.wait_until_healthy()

        published += exchange(cluster, f"step-{step}")
        for topic in MODES:
            check_replica(cluster, node.address, topic, published)


def exchange(cluster: Cluster, label: str) -> list[str]:
    """Publishes through each node, and checks that a group and a queue receive exactly the new messages. Returns those."""
    messages = [[f"{label}-{n}-{i}" for i in range(20)] for n in range(len(cluster.nodes))]
    expected = sorted(itertools.chain(*messages))

    for topic in MODES:
        for node, lines in zip(cluster.nodes, messages, strict=True):
            run([node.program, "--server", node.address, "pub", topic, "--acks=all"], "\n".join(lines))
        for reader in f"--group={topic}-group", f"--queue={topic}-queue":
            received = cluster.hark("sub", topic, reader, "--from=earliest", f"--count={len(expected)}")
            expect(sorted(received.split()), expected, f"the messages of {reader} at {label}")
    return expected


def check_replica(cluster: Cluster, address: str, topic: str, published: list[str]) -> None:
    options = ["--from=earliest", "--until=end", "--prefer-replica"]
    command: Command = [cluster.nodes[0].program, "--server", address, "sub", topic, *options]
    eventually(lambda: expect(sorted(run(command).split()), sorted(published), f"the replica of {topic} at {address}"))
