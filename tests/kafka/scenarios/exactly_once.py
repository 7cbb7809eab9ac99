"""Stream processors with exactly-once processing, on clusters of their own, through kills of the program and of nodes."""

import signal
import subprocess
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable
from pathlib import Path

from tests.harktest import processes
from tests.harktest.cluster import Cluster
from tests.harktest.node import Node
from tests.harktest.waiting import eventually, expect, expect_none, until

from .apache import program
from .faults import FAILURE_TIMEOUT
from .load import Load
from .programs import expect_running, start_script
from .suite import KafkaWorld, scenario
from .transactions import kcat_to_end


@scenario(slow=True)
def streams(world: KafkaWorld) -> None:
    """Kafka Streams counts each word once. Each node is killed in turn, so the coordinators are among them."""
    cluster = world.new_cluster("exact-streams").start(FAILURE_TIMEOUT)
    command = program("WordCount", cluster.servers, world.directory / "exact-streams-state", "exactly_once_v2")
    log = world.directory / "exact-streams.log"
    count_through_kills(world, cluster, lambda: processes.start(command, log), lambda _, value: value.split("-"), cluster.nodes)


@scenario(slow=True)
def quix_streams(world: KafkaWorld) -> None:
    """Quix Streams counts each message of a key once."""
    cluster = world.new_cluster("exact-quix").start(FAILURE_TIMEOUT)
    arguments = cluster.servers, "text", "counts", world.directory / "exact-quix-state", "exactly-once"
    # No node is killed, because librdkafka can hang when it loses the group's coordinator. See `write_words` in its driver.
    count_through_kills(world, cluster, lambda: start_script(world, "quix_count", *arguments), lambda key, _: [key], [])


def count_through_kills(
    world: KafkaWorld,
    cluster: Cluster,
    start: Callable[[], subprocess.Popen[str]],
    words: Callable[[str, str], Iterable[str]],
    victims: list[Node],
) -> None:
    """The program publishes the count of a word at each occurrence. So each word's counts must be 1, 2, 3 and so on."""
    for topic in "text", "counts":
        cluster.create_topic(topic, 3)
    load = Load(world.driver("franz-go").start("produce", cluster.servers, "text"), "word")
    application = start()

    def check(totals: Counter[str]) -> None:
        expect_running(application)
        counts = counts_of(cluster)
        expect_none([word for word, total in totals.items() if len(counts[word]) < total], "words are not fully counted")

    def catch_up() -> Counter[str]:
        totals = Counter(word for it in load.sent.copy() for word in words(it.key, it.value))
        eventually(lambda: check(totals))
        return totals

    load.advance()
    catch_up()
    kill_in_transaction(cluster, application, "counts")
    application = start()
    load.advance()
    catch_up()
    for node in victims:
        node.kill()
        load.advance()
        catch_up()
        node.start()
        cluster.wait_until_healthy()
    load.stop()
    expected = {word: list(range(1, total + 1)) for word, total in catch_up().items()}
    processes.stop(application)
    counts = eventually(lambda: counts_of(cluster))
    expect_none([(word, it) for word, it in counts.items() if it != expected.get(word)], "words have wrong counts")
    kill_nodes(cluster)


def counts_of(cluster: Cluster) -> dict[str, list[int]]:
    counts = defaultdict(list)
    for record in cluster.records("counts"):
        counts[record["key"]].append(int(record["message"]))
    return counts


def kill_in_transaction(cluster: Cluster, application: subprocess.Popen[str], topic: str) -> None:
    """Kills the program at a moment when it has written uncommitted messages. The topic has no aborted ones so far."""

    def pause_and_check() -> None:
        application.send_signal(signal.SIGSTOP)
        try:
            expect(uncommitted(cluster, topic) > 0, True, "the program is in a transaction")
            processes.kill(application)
        finally:
            application.send_signal(signal.SIGCONT)

    eventually(pause_and_check)


def uncommitted(cluster: Cluster, topic: str) -> int:
    return len(kcat_to_end(cluster, topic, "read_uncommitted")) - len(kcat_to_end(cluster, topic))


def kill_nodes(cluster: Cluster) -> None:
    for node in cluster.nodes:
        node.kill()


@scenario(slow=True)
def flink(world: KafkaWorld) -> None:
    """Flink copies each message once, with each of its ways to name transactions and to find those that it must abort."""
    cluster = world.new_cluster("flink").start(FAILURE_TIMEOUT)
    for naming in "INCREMENTING", "POOLING":
        copy_through_restores(world, cluster, naming)
    kill_nodes(cluster)


def copy_through_restores(world: KafkaWorld, cluster: Cluster, naming: str) -> None:
    source, sink = (cluster.create_topic(f"{naming.lower()}.{role}", 3) for role in ("source", "sink"))
    directory = world.directory / f"flink-{naming.lower()}"
    directory.mkdir()
    load = Load(world.driver("franz-go").start("produce", cluster.servers, source), "event")

    def start() -> subprocess.Popen[str]:
        command = program(
            "FlinkCopy", cluster.servers, source, sink, naming, directory, *newest_checkpoint(directory), libraries="flink"
        )
        return processes.start(command, world.directory / "flink.log")

    def copied() -> list[str]:
        expect_running(job)
        return [it["message"] for it in cluster.records(sink)]

    def catch_up(values: Iterable[str]) -> None:
        eventually(lambda: expect_none(set(values).difference(copied()), f"messages did not reach {sink}"))

    # The restored job must abort the transaction that began after the checkpoint. Its timeout is an hour.
    job = start()
    catch_up(load.advance())
    kill_in_transaction(cluster, job, sink)
    job = start()
    catch_up(load.advance())

    # The restored job must commit the checkpoint's transaction, which another process began before all nodes were killed.
    (directory / "stall").touch()
    stalled = directory / "stalled"
    until(
        "the last checkpoint is complete",
        lambda: stalled.exists() and any(directory.glob(f"*/chk-{stalled.read_text()}/_metadata")),
    )
    processes.kill(job)
    (directory / "stall").unlink()
    newest = max(kcat_to_end(cluster, sink, "read_uncommitted"), key=lambda it: [int(n) for n in it.split("-")[1:]])
    expect(newest in kcat_to_end(cluster, sink), False, "the checkpoint's transaction is committed")
    kill_nodes(cluster)
    for node in cluster.nodes:
        node.start()
    cluster.wait_until_healthy()
    job = start()

    sent = load.stop()
    catch_up(sent)
    expect(sorted(eventually(copied)), sorted(sent), f"messages of {sink}")
    processes.kill(job)


def newest_checkpoint(directory: Path) -> list[Path]:
    """Returns the newest complete checkpoint, if there is one. Their numbers continue after a restore."""
    complete = [it.parent for it in directory.glob("*/chk-*/_metadata")]
    return sorted(complete, key=lambda it: int(it.name.removeprefix("chk-")))[-1:]
