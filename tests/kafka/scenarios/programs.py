"""Programs that calculate with offsets or keep state for each partition. Each runs through restarts and changes of its topic."""

import getpass
import json
import os
import shutil
import signal
import subprocess
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.harktest import processes
from tests.harktest.cluster import Cluster
from tests.harktest.http import request
from tests.harktest.kafka_drivers import INSTALLED, Message
from tests.harktest.options import OPTIONS, ROOT
from tests.harktest.ports import free_address
from tests.harktest.processes import NICE, Command, run
from tests.harktest.waiting import Failure, eventually, expect

from .apache import start_worker
from .load import messages, values_of
from .suite import KafkaWorld, scenario

RESTART = "restart"
BOTH_MODES = [RESTART, "mode TOPIC gossip", RESTART, "mode TOPIC leader"]


def through_changes(cluster: Cluster, topic: str, changes: list[str], publish_and_check: Callable[[], None]) -> None:
    """Calls the function before the first change, and after each. A restart takes one node after the other."""
    publish_and_check()
    for change in changes:
        if change == RESTART:
            for node in cluster.nodes:
                node.stop()
                node.start()
                cluster.wait_until_healthy()
        else:
            cluster.change("topic", *change.replace("TOPIC", topic).split())
        try:
            publish_and_check()
        except Failure as error:
            raise Failure(f"after {change!r}: {error}") from None


def start_script(world: KafkaWorld, name: str, *arguments: str | Path) -> subprocess.Popen[str]:
    command = [*NICE, INSTALLED / "programs/bin/python", ROOT / f"tests/kafka/programs/{name}.py", *arguments]
    return processes.start(command, world.directory / f"{name}.log")


def expect_running(process: subprocess.Popen[str]) -> None:
    if process.poll() is not None:
        raise Failure(f"the program has exited with {process.returncode}")


@scenario(slow=True)
def spark(world: KafkaWorld) -> None:
    """Two streaming queries copy each message once. They begin on an empty gossip topic."""
    cluster = world.new_cluster("spark").start()
    topic = cluster.create_topic("events", mode="gossip")
    output = world.directory / "spark-output"
    wanted = "spark-*-kafka-*.jar", "kafka-clients-*.jar", "commons-pool2-*.jar"
    jars = ",".join(str(jar) for pattern in wanted for jar in (INSTALLED / "spark").glob(pattern))
    job = start_script(world, "spark_copy", cluster.servers, topic, output, jars)
    sent: list[str] = []

    def check() -> None:
        expect_running(job)
        for query in "unlimited", "limited":
            expect((output / f"{query}-checkpoint/commits/0").exists(), True, f"the {query} query has started")
            # The sink lists the files that it has committed, each on a line after the line with the version.
            logs = (output / query / "_spark_metadata").glob("[0-9]*")
            files = {json.loads(line)["path"] for log in logs for line in log.read_text().splitlines()[1:]}
            copied = [line for file in files for line in Path(file.removeprefix("file:")).read_text().splitlines()]
            expect(sorted(copied), sorted(sent), f"the {query} copy")

    def publish_and_check() -> None:
        batch = messages(f"after{len(sent)}", 60)
        world.driver("java").start("produce", cluster.servers, topic).send(batch).stop()
        sent.extend(values_of(batch))
        eventually(check)

    eventually(check)
    partitions = ["config TOPIC --partitions=5", "config TOPIC --partitions=2"]
    through_changes(cluster, topic, [RESTART, "mode TOPIC leader", *partitions, *BOTH_MODES], publish_and_check)
    processes.stop(job)


@scenario(slow=True)
def quix_streams(world: KafkaWorld) -> None:
    """A count by key stays right, which needs each key to stay in its partition."""
    cluster = world.new_cluster("quix").start()
    topic = cluster.create_topic("clicks", 3)
    cluster.create_topic("counts", 3)
    application = start_script(
        world, "quix_count", cluster.servers, topic, "counts", world.directory / "quix-state", "at-least-once"
    )
    expected: Counter[str] = Counter()

    def check() -> None:
        expect_running(application)
        expect({it["key"]: int(it["message"]) for it in cluster.records("counts")}, dict(expected), "counts")

    def publish_and_check() -> None:
        batch = [Message(it.time, f"user{n % 12}", it.value) for n, it in enumerate(messages(f"after{expected.total()}", 60))]
        world.driver("java").start("produce", cluster.servers, topic).send(batch).stop()
        expected.update(it.key for it in batch)
        eventually(check)

    through_changes(cluster, topic, BOTH_MODES, publish_and_check)
    processes.stop(application)


@scenario(slow=True)
def debezium(world: KafkaWorld) -> None:
    """Debezium publishes each row that is inserted into a table of PostgreSQL, and its heartbeats."""
    cluster = world.new_cluster("debezium").start()
    address, topic = free_address(), "shop.public.orders"
    worker = start_worker(world, cluster, "debezium", address, converter="json.JsonConverter", libraries="debezium")
    with postgres(world) as (port, execute):
        execute("CREATE TABLE orders (id serial PRIMARY KEY); INSERT INTO orders DEFAULT VALUES")
        database = {"hostname": "127.0.0.1", "port": port, "user": "hark", "password": "", "dbname": "postgres"}
        config = {
            "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
            "plugin.name": "pgoutput",
            "topic.prefix": "shop",
            "heartbeat.interval.ms": "1000",
            **{f"database.{name}": value for name, value in database.items()},
        }
        eventually(lambda: request(address, "/connectors/shop/config", config, method="PUT"))

        def check() -> None:
            expect_running(worker)
            rows = {json.loads(it["message"])["payload"]["after"]["id"] for it in cluster.records(topic)}
            expect(sorted(rows), [int(it) for it in execute("SELECT id FROM orders ORDER BY id").split()], "rows")
            status = json.loads(request(address, "/connectors/shop/status"))
            expect([task["state"] for task in status["tasks"]], ["RUNNING"], "tasks")

        def publish_and_check() -> None:
            execute("INSERT INTO orders SELECT FROM generate_series(1, 20)")
            eventually(check)

        eventually(check)
        through_changes(cluster, topic, BOTH_MODES, publish_and_check)
        eventually(lambda: expect(bool(cluster.records("__debezium-heartbeat.shop")), True, "heartbeats"))
        processes.stop(worker)


@contextmanager
def postgres(world: KafkaWorld) -> Iterator[tuple[str, Callable[[str], str]]]:
    """Runs a server. Yields its port, and a function that executes SQL and returns the rows."""
    initdb = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    if not initdb:
        raise Failure("install the PostgreSQL server")
    programs, port = Path(initdb).resolve().parent, free_address().rpartition(":")[2]
    # PostgreSQL refuses to run as root, and another user cannot enter the directory of the scenarios.
    user = "nobody" if os.getuid() == 0 else getpass.getuser()
    as_user: Command = ["setpriv", "--reuid", user] if os.getuid() == 0 else []
    with tempfile.TemporaryDirectory(prefix="hark-postgres-") as data:
        shutil.chown(data, user)
        run([*as_user, initdb, "--pgdata", data, "--username=hark", "--auth=trust", "--no-sync"])
        command = [*as_user, programs / "postgres", "-D", data, "-p", port, "-k", data, "-h", "127.0.0.1", "--wal_level=logical"]
        server = processes.start(command, world.directory / "postgres.log")

        def execute(sql: str) -> str:
            return run([programs / "psql", "-XAt", "-h", "127.0.0.1", "-p", port, "-U", "hark", "-d", "postgres", "-c", sql])

        try:
            eventually(lambda: execute("SELECT"))
            yield port, execute
        finally:
            # Unlike SIGTERM, this does not wait for clients.
            server.send_signal(signal.SIGQUIT)
            server.wait(OPTIONS.deadline)
