"""Scenarios in which Kafka clients meet Hark's own clients and features, on the shared cluster."""

import json

from tests.harktest import processes
from tests.harktest.kafka_drivers import wait_for_values
from tests.harktest.processes import run
from tests.harktest.waiting import eventually, expect, expect_none, until
from tests.harktest.world import USER

from .load import Load, messages, repeated, values_of
from .suite import KafkaWorld, scenario

# By default kcat waits only five seconds for metadata.
KCAT = ["kcat", "-m60"]


@scenario()
def kcat_and_curl(world: KafkaWorld) -> None:
    """kcat creates a topic by writing to it, and kcat and curl see each other's messages."""
    first, second, third = (node.address for node in world.cluster.nodes)
    run([*KCAT, "-b", first, "-t", "news", "-P", "-H", "from=kcat"], "one\ntwo\n")
    world.cluster.wait_for_topic("news")
    run(["curl", "-fsS", f"{second}/publish", "-d", '{"topic":"news","message":"three","headers":{"from":"curl"}}'])
    printed = run([*KCAT, "-b", third, "-t", "news", "-Ce", "-f", "%o %s %h,"])
    expect(printed, "0 one from=kcat,1 two from=kcat,2 three from=curl,", "kcat")
    polled = json.loads(run(["curl", "-fsS", f"{third}/poll?topic=news&from=earliest"]))["records"]
    stored = [(it["message"], it["headers"]["from"]) for it in polled]
    expect(stored, [("one", "kcat"), ("two", "kcat"), ("three", "curl")], "curl")
    brokers = json.loads(run([*KCAT, "-b", first, "-LJ", "-t", "news"]))["brokers"]
    expect(sorted(it["name"] for it in brokers), sorted([first, second, third]), "brokers")


@scenario()
def mixed_group(world: KafkaWorld) -> None:
    """kcat, a Java consumer and an HTTP subscriber share one group, and each message reaches exactly one of them."""
    topic = world.cluster.create_topic("mixed", 6)
    members = [world.start(client, "consume", topic, group=topic) for client in ("kcat", "java")]
    log = world.directory / "mixed-subscriber.log"
    subscriber = processes.start(world.cluster.command("sub", topic, f"--group={topic}", "--session-timeout=60s"), log)
    world.cluster.wait_for_members(topic, 3, 6)
    sent = messages("mixed", 240)
    world.start("java", "produce", topic).send(sent).stop()
    until("the metrics show the members", lambda: world.cluster.metric('hark_group_members{group="mixed"}') == 3)
    until("the metrics show the producer", lambda: world.cluster.metric('hark_topic_publishers{topic="mixed"}'))

    def shares() -> list[list[str]]:
        return [*(member.values() for member in members), [it for it in log.read_text().splitlines() if it.startswith("mixed-")]]

    eventually(lambda: expect_none(set(values_of(sent)).difference(*shares()), "messages reached no member"))
    until("the group has committed everything", lambda: world.cluster.group(topic)["lag"] == 0)
    expect([bool(share) for share in shares()], [True] * 3, "members with messages")
    processes.stop(subscriber)
    for member in members:
        member.stop()
    expect_none(repeated(value for share in shares() for value in share), "messages came twice")


@scenario()
def changes(world: KafkaWorld) -> None:
    """Producers and consumers continue through changes of the partitions and the mode, without a gap or a reset."""
    topic = world.cluster.create_topic("changes", 2)
    clients = ["java", "confluent-kafka", "franz-go"]
    # By default, clients notice new partitions only after five minutes.
    consumers = [world.start(client, "consume", topic, group=f"changes.{client}", refresh=1000) for client in clients]
    loads = [Load(world.start(client, "produce", topic, idempotent="true", refresh=1000), client) for client in clients]

    def catch_up() -> None:
        values = [value for load in loads for value in load.advance()]
        for consumer in consumers:
            wait_for_values([consumer], values)

    catch_up()
    for command, *arguments in ("config", "--partitions=4"), ("mode", "gossip"), ("mode", "leader", "--partitions=3"):
        world.cluster.hark("topic", command, topic, *arguments)
        catch_up()
    acknowledged = [value for load in loads for value in load.stop()]
    for consumer in consumers:
        wait_for_values([consumer], acknowledged)
        expect_none(repeated(consumer.stop().values()), f"messages reached {consumer.description} twice")
    expect(sorted(it["message"] for it in world.cluster.records(topic)), sorted(acknowledged), "stored messages")


@scenario()
def refusals(world: KafkaWorld) -> None:
    """A wrong password and a missing right fail with the errors that Kafka gives, and nothing is stored."""
    topic = world.cluster.create_topic("private.refusals", 1)
    cases: list[tuple[dict[str, str], str]] = [
        ({}, "TopicAuthorizationException"),
        ({"mechanism": "PLAIN", "user": USER, "password": "wrong"}, "SaslAuthenticationException"),
        ({"mechanism": "SCRAM-SHA-512", "user": USER, "password": "wrong"}, "SaslAuthenticationException"),
    ]
    for options, error in cases:
        job = world.start("java", "describe", topic, **options)
        until("the request ends", job.ended.is_set)
        expect(error in str(job.error), True, f"{error} in {job.error}")
    producer = world.start("java", "produce", topic).send(messages("refused", 1))
    until("the producer fails", producer.ended.is_set)
    expect("TopicAuthorizationException" in str(producer.error), True, f"a refusal in {producer.error}")
    expect(world.cluster.records(topic), [], "stored messages")
