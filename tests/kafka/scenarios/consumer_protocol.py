"""Scenarios for the consumer group protocol of KIP-848, on the shared cluster."""

from tests.harktest import processes
from tests.harktest.kafka_drivers import CLIENTS, Job, wait_for_values
from tests.harktest.waiting import eventually, expect, expect_none, until

from .groups import PARTITIONS, shared_load, wait_until_all_receive
from .load import Load, messages, repeated, values_of
from .suite import KafkaWorld, for_each, scenario


def consume(world: KafkaWorld, client: str, topic: str, group: str, **options: object) -> Job:
    return world.start(client, "consume", topic, group=group, protocol="consumer", **options)


@scenario()
def migration(world: KafkaWorld) -> None:
    """A group moves to the new protocol one consumer at a time, beside an HTTP member. Each message reaches one member."""
    topic = world.cluster.create_topic("migration", PARTITIONS)
    load = Load(world.start("confluent-kafka", "produce", topic, idempotent="true"), topic)
    clients = ["java", "confluent-kafka", "franz-go"]
    running = [world.start(client, "consume", topic, group=topic, assignor="cooperative") for client in clients]
    members = running.copy()
    log = world.directory / "migration-subscriber.log"
    subscriber = processes.start(world.cluster.command("sub", topic, f"--group={topic}", "--session-timeout=60s"), log)
    world.cluster.wait_for_members(topic, 4, PARTITIONS)

    def received() -> list[str]:
        over_http = [it for it in log.read_text().splitlines() if it.startswith(f"{topic}-")]
        return over_http + [value for member in members for value in member.values()]

    for client in clients:
        running.pop(0).stop()
        members.append(consume(world, client, topic, topic))
        running.append(members[-1])
        world.cluster.wait_for_members(topic, 4, PARTITIONS)
        wait_until_all_receive(running)
    processes.stop(subscriber)
    world.cluster.wait_for_members(topic, 3, PARTITIONS)
    sent = load.stop()
    eventually(lambda: expect_none(set(sent).difference(received()), "messages reached no member"))
    for member in running:
        member.stop()
    expect_none(repeated(received()), "messages came twice")


@for_each(it.name for it in CLIENTS if it.reconciles)
def changes(world: KafkaWorld, client: str) -> None:
    """Members come and go, and the topic changes its partitions and its mode. Each message reaches one member."""
    topic = world.cluster.create_topic(f"reconciled.{client}", 2)
    load = Load(world.start("franz-go", "produce", topic, refresh=1000), topic)
    members = [consume(world, client, topic, topic)]
    wait_until_all_receive(members)
    members.append(consume(world, client, topic, topic))
    wait_until_all_receive(members)
    for command, *arguments in ("config", "--partitions=4"), ("mode", "gossip"), ("mode", "leader", "--partitions=3"):
        world.cluster.hark("topic", command, topic, *arguments)
        wait_for_values(members, load.advance())
    members[0].stop()
    wait_for_values(members, load.stop())
    members[1].stop()
    expect_none(repeated(value for member in members for value in member.values()), "messages came twice")
    eventually(lambda: expect(world.cluster.group(topic)["lag"], 0, "lag of the group"))


@for_each(it.name for it in CLIENTS if it.reconciles)
def static(world: KafkaWorld, client: str) -> None:
    """A static member that restarts gets its partitions back without a rebalance."""
    load, group = shared_load(world), f"reconciled.static.{client}"

    def state() -> object:
        described = world.cluster.wait_for_members(group, 2, PARTITIONS)
        return described["generation"], {member["consumer"]: member["assignment"] for member in described["members"]}

    first, second = (consume(world, client, "load", group, instance=name) for name in ("first", "second"))
    before = state()
    wait_until_all_receive([first, second])
    second.stop()
    restarted = consume(world, client, "load", group, instance="second")
    wait_until_all_receive([first, restarted])
    wait_for_values([first, second, restarted], load.advance())
    expect(state(), before, "generation and assignments after the restart")
    restarted.stop()
    first.stop()


@for_each(it.name for it in CLIENTS if it.reconciles)
def pattern(world: KafkaWorld, client: str) -> None:
    """A pattern matches whole names, also those of later topics."""

    def fill(name: str) -> list[str]:
        sent = messages(name, 5)
        world.start("franz-go", "produce", world.cluster.create_topic(f"{client}.{name}", 1)).send(sent).stop()
        return values_of(sent)

    fill("match1-not")
    expected = fill("match1")
    consumer = consume(world, client, f"^{client}.match[0-9]$", f"pattern.{client}", pattern="true")
    wait_for_values([consumer], expected)
    expected += fill("match2")
    wait_for_values([consumer], expected)
    expect(sorted(consumer.stop().values()), sorted(expected), "messages")


@scenario()
def exactly_once(world: KafkaWorld) -> None:
    """Transactional workers copy a topic while they join and leave. Each message is copied once."""
    topic, output = (world.cluster.create_topic(f"reconciled.{it}", PARTITIONS) for it in ("input", "output"))
    load = Load(world.start("confluent-kafka", "produce", topic, idempotent="true"), topic)
    options = {"group": topic, "protocol": "consumer", "output": output, "abort": 5, "timeout": 120_000}
    workers: list[Job] = []
    for client in (it.name for it in CLIENTS if it.reconciles):
        workers.append(world.start(client, "split", topic, id=f"reconciled.{client}", **options))
        until(f"{client} commits", lambda: workers[-1].error or workers[-1].finished)
    workers.pop(0).stop()
    sent = sorted(load.stop())
    eventually(lambda: expect(sorted(it["message"] for it in world.cluster.records(output)), sent, "copied messages"))
    for worker in workers:
        worker.stop()
