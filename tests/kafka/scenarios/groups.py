"""Consumer groups of every client under load, on the shared cluster."""

from tests.harktest.kafka_drivers import Job, wait_for_values
from tests.harktest.waiting import eventually, expect, expect_none

from .load import Load
from .suite import KafkaWorld, clients_with, for_each

PARTITIONS = 6


def shared_load(world: KafkaWorld) -> Load:
    def start() -> Load:
        topic = world.cluster.create_topic("load", PARTITIONS)
        return Load(world.start("confluent-kafka", "produce", topic, idempotent="true"), "load")

    return world.once("load", start)


@for_each(clients_with("eager"), assignor="eager")
@for_each(clients_with("cooperative"), usually=["java", "kcat", "confluent-kafka"], assignor="cooperative")
def rebalance(world: KafkaWorld, client: str, assignor: str) -> None:
    """Members come and go under load. Each gets a share, and no message is lost."""
    load = shared_load(world)
    group = f"{assignor}.{client}"
    members: list[Job] = []
    running: list[Job] = []
    for change in "join", "join", "leave":
        if change == "join":
            members.append(world.start(client, "consume", "load", group=group, assignor=assignor))
            running.append(members[-1])
        else:
            running.pop(0).stop()
        world.cluster.wait_for_members(group, len(running), PARTITIONS)
        wait_until_all_receive(running)
    wait_for_values(members, load.advance(), dropped_on_stop(client))
    running.pop().stop()


@for_each(clients_with("static"), usually=["java", "kafka-python", "aiokafka"])
def static(world: KafkaWorld, client: str) -> None:
    """A static member that restarts gets its partitions back without a rebalance, and no message is lost."""
    load = shared_load(world)
    group = f"static.{client}"

    def start(instance: str) -> Job:
        return world.start(client, "consume", "load", group=group, instance=instance, session=240_000)

    def state() -> object:
        described = world.cluster.wait_for_members(group, 2, PARTITIONS)
        return described["generation"], {member["consumer"]: member["assignment"] for member in described["members"]}

    # The first member leads the group. Some clients start a rebalance when their leader returns.
    leader = start("leader")
    world.cluster.wait_for_members(group, 1, PARTITIONS)
    wait_until_all_receive([leader])
    follower = start("follower")
    wait_until_all_receive([follower])
    before = state()
    follower.stop()
    restarted = start("follower")
    wait_until_all_receive([leader, restarted])
    wait_for_values([leader, follower, restarted], load.advance(), dropped_on_stop(client))
    expect(state(), before, "generation and assignments after the restart")
    restarted.stop()
    leader.stop()


def dropped_on_stop(client: str) -> int:
    """kcat commits the message that its last poll returns after a signal, but does not print it."""
    return 1 if client == "kcat" else 0


def wait_until_all_receive(consumers: list[Job]) -> None:
    counts = {consumer: len(consumer.records()) for consumer in consumers}
    eventually(lambda: expect_none([it.description for it, n in counts.items() if len(it.records()) == n], "consumers are idle"))
