"""MQTT messages as records of topics, which the other doors read and write."""

import time
from functools import partial
from typing import Any

from tests.harktest.cluster import Cluster
from tests.harktest.http import request
from tests.harktest.mqtt import packets
from tests.harktest.mqtt.device import Device
from tests.harktest.mqtt.packets import V5, Kind
from tests.harktest.processes import run
from tests.harktest.threads import in_background
from tests.harktest.waiting import NotYet, eventually, expect, until

from .scene import BOTH, Scene, scenario

GROUP = "model"

# By default kcat waits only five seconds for metadata.
KCAT = ["kcat", "-m60"]


def stored(server: Cluster, topic: str, name: str = "") -> list[tuple[str, Any]]:
    """Returns the keys and values of all records, or of those with this name or one on a level below it."""
    return [(it["key"], it["message"]) for it in server.records(topic) if not name or f"{it['key']}/".startswith(f"{name}/")]


def expect_by_name(device: Device, messages: list[tuple[str, str]]) -> None:
    """Receives exactly these messages next, in order for each name."""
    received = [(it.name, it.text) for it in (device.receive() for _ in messages)]
    expect(sorted(received, key=lambda it: it[0]), sorted(messages, key=lambda it: it[0]), f"the messages of {device.id}")


@scenario(GROUP)
def a_publish_with_an_id_over_http_is_no_will(scene: Scene) -> None:
    server = scene.own_node()
    request(server.address, "/mqtt/publish", {"name": scene.name(), "messages": ["on"], "retain": True, "id": 7})
    (record,) = server.records("mqtt")
    expect({"mqtt-retain", "mqtt-will"} & set(record["headers"]), {"mqtt-retain"}, "the flags of the record")


@scenario(GROUP)
def subscribers_follow_changes_of_mode_and_partitions(scene: Scene) -> None:
    server = scene.own_node()
    connected, offline, publisher = scene.subscriber(), scene.persistent().subscribe(scene.name("#")), scene.connect()
    offline.disconnect()
    publisher.publish(f"{scene.prefix}-state", "kept", retain=True)
    sent: list[tuple[str, str]] = []
    changes = [[], ["config", "--partitions=4"], ["mode", "gossip"], ["mode", "leader", "--partitions=1"]]
    for step, change in enumerate(changes):
        batch = [(scene.name(str(n % 8)), f"{step}.{n}") for n in range(48)]
        changing = in_background(partial(server.hark, "topic", change[0], "mqtt", *change[1:])) if change else None
        publisher.publish_all(batch[:24], window=1)
        if changing:
            changing.result()
        publisher.publish_all(batch[24:])
        expect_by_name(connected, batch)
        scene.connect().subscribe(f"{scene.prefix}-state").expect_next("kept")
        sent += batch
    resumed = scene.resume(offline)
    expect_by_name(resumed, sent)
    for device in connected, resumed:
        device.expect_only()


@scenario(GROUP)
def kcat_and_http_read_a_message(scene: Scene) -> None:
    """The first message creates the topic."""
    server, device = scene.own_node(), scene.connect()
    device.publish("plant/1/temp", "21", user=[("unit", "C"), ("by", "a"), ("unit", "K")])
    device.publish("plant/1/door", "", 2, retain=True)
    printed = run([*KCAT, "-b", server.address, "-t", "mqtt", "-Ce", "-f", "%k %S %s %h\n"]).splitlines()
    expect([it.split(" ")[:3] for it in printed], [["plant/1/temp", "2", "21"], ["plant/1/door", "0", ""]], "kcat's records")
    expect(printed[0].endswith(",unit=C,by=a,unit=K"), True, f"the user properties in {printed[0]}")
    polled = server.node.get("/poll?topic=mqtt&from=earliest")["records"]
    expect([(it["key"], it["message"]) for it in polled], [("plant/1/temp", "21"), ("plant/1/door", "")], "the records")
    expect(stored(server, "mqtt.retained"), [("plant/1/door", None)], "the tombstone")
    topic, companion = (server.node.get(f"/admin/topics/{it}") for it in ("mqtt", "mqtt.retained"))
    expect((len(topic["partitions"]), topic["effective"]["retention_ms"]), (1, 7 * 86_400_000), "the topic's settings")
    expect(companion["effective"]["cleanup"], "compact", "the companion's cleanup")


@scenario(GROUP)
def properties_become_headers(scene: Scene) -> None:
    server, device = scene.servers.open, scene.connect()
    name = f"{scene.prefix}/headers"
    # A topic of its own spares reading the messages of all other scenarios.
    server.hark("topic", "create", scene.prefix, "--mqtt-filter", name)
    values = {"payload_format": 1, "content_type": "text/plain", "response_topic": "re/ply", "correlation_data": b"42"}
    user = [("a", "1"), ("mqtt-qos", "9"), ("hark-id", "x")]
    before = time.time()
    device.publish(name, "all", 2, retain=True, message_expiry=1000, user=user, **values)
    after = time.time()
    device.publish(name, "none")
    full, bare = (it["headers"] for it in server.records(scene.prefix))
    expect(before - 1 <= int(full.pop("mqtt-expires")) / 1000 - 1000 <= after + 1, True, "the time of expiry")
    (copy,) = server.records(f"{scene.prefix}.retained")
    expect(full.pop("mqtt-copy"), f"{copy['partition']}.{copy['offset']}.{copy['timestamp']}", "the copy")
    expected = {"mqtt-qos": "2", "mqtt-client": device.id, "mqtt-retain": "1", "mqtt-payload-format": "utf-8"}
    expected |= {"mqtt-content-type": "text/plain", "mqtt-response-topic": "re/ply", "mqtt-correlation-data": "42"}
    expected |= {"a": "1", "mqtt-user-mqtt-qos": "9", "mqtt-user-hark-id": "x"}
    # The broker may add headers of its own, such as a message id.
    expect({key: it for key, it in full.items() if not key.startswith("hark-")}, expected, "the headers")
    expect(bare, {"mqtt-qos": "1", "mqtt-client": device.id}, "the headers of a message without properties")
    expect(stored(server, f"{scene.prefix}.retained"), [(name, "all")], "the companion")


@scenario(GROUP, *BOTH)
def records_with_a_valid_key_reach_subscribers(scene: Scene) -> None:
    server, subscriber = scene.servers.open, scene.subscriber("#", 2)
    subscriber.expect_only()
    lines = ["no key", f"{scene.name('+')}:wildcard", f"{scene.name('kafka')}:from kcat", ""]
    run([*KCAT, "-b", server.address, "-t", "mqtt", "-P", "-K:", "-H", "by=kcat"], "\n".join(lines))
    record = {"topic": "mqtt", "key": scene.name("http"), "message": "from HTTP", "headers": {"by": "HTTP"}}
    request(server.address, "/publish", record)
    for it, level, by in zip(subscriber.expect_only("from kcat", "from HTTP"), ["kafka", "http"], ["kcat", "HTTP"], strict=True):
        properties = {"user": [("by", by)]} if scene.version == V5 else {}
        expect((it.name, it.qos, it.retain, it.properties), (scene.name(level), 1, False, properties), "the message")
    scene.subscriber().expect_only()


@scenario(GROUP)
def a_topic_claims_names_while_sessions_exist(scene: Scene) -> None:
    server, topic, publisher = scene.servers.open, f"{scene.prefix}-commands", scene.connect()
    command, other = scene.name("7/cmd/open"), scene.name("7/temp")
    connected, offline = scene.subscriber(), scene.persistent().subscribe(scene.name("#"))
    offline.disconnect()
    before = [(command, f"before {n}") for n in range(50)]
    publisher.publish_all(before)
    server.hark("topic", "create", topic, "--mqtt-filter", scene.name("+/cmd/#"))
    after = [(command, "after"), (other, "21")]
    publisher.publish_all(after, retain=True)
    server.hark("pub", topic, "from the command line", "--key", command)
    after.append((command, "from the command line"))

    expect(stored(server, topic), [it for it in after if it[0] == command], "the records of the claiming topic")
    for device in connected, scene.resume(offline):
        expect_by_name(device, before + after)
        device.expect_only()
    expect_by_name(scene.subscriber(), after[:2])


def claim_on_a_node_without_a_replica(scene: Scene) -> tuple[Cluster, Device]:
    """Moves the scene to a node with no replica of `mqtt`, and claims its names. Returns the cluster and a publisher."""
    cluster = scene.own_cluster()
    cluster.hark("topic", "create", "mqtt", "--partitions=1", "--replication-factor=1")
    cluster.wait_for_topic("mqtt")
    leader = eventually(lambda: cluster.nodes[0].get("/replicas/mqtt"))["partitions"][0]["leader"]
    scene.address = cluster.nodes[leader - 1].address
    publisher = scene.connect()
    publisher.publish(scene.name(), "before the subscription")
    cluster.hark("topic", "create", "commands", "--mqtt-filter", scene.name("#"))
    cluster.wait_for_topic("commands")
    return cluster, publisher


@scenario(GROUP)
def sessions_outlast_the_end_of_a_claim(scene: Scene) -> None:
    cluster, publisher = claim_on_a_node_without_a_replica(scene)
    connected = [scene.subscriber(), scene.subscriber().subscribe(f"{scene.prefix}-unclaimed")]
    filters = [share + scene.name("#") for share in ("", "$share/early/", "", "$share/late/")]
    offline = [scene.persistent().subscribe(it) for it in filters]
    for device in offline:
        device.disconnect()
    cluster.hark("topic", "delete", "commands", "--yes")
    until("the nodes know of the deletion", lambda: all("commands" not in it.topics() for it in cluster.nodes))
    publisher.publish(scene.name(), "between the claims")
    for device in *connected, *map(scene.resume, offline[:2]):
        device.expect_next("between the claims")

    cluster.hark("topic", "create", "commands", "--mqtt-filter", scene.name("#"))
    cluster.wait_for_topic("commands")
    publisher.publish(scene.name(), "in the new claim")
    scene.resume(offline[2]).expect_next("between the claims", "in the new claim")
    member = scene.resume(offline[3])
    expect({member.receive().text for _ in range(2)}, {"between the claims", "in the new claim"}, "the shared messages")
    for device in connected:
        device.expect_next("in the new claim")


@scenario(GROUP)
def the_only_subscriber_gets_its_backlog_before_a_recreated_claim(scene: Scene) -> None:
    cluster, publisher = claim_on_a_node_without_a_replica(scene)
    offline = scene.persistent().subscribe(scene.name("#"))
    offline.disconnect()
    cluster.hark("topic", "delete", "commands", "--yes")
    until("the nodes know of the deletion", lambda: all("commands" not in it.topics() for it in cluster.nodes))
    publisher.publish(scene.name(), "not for an offline session", qos=0)
    between = [(scene.name(), f"between the claims {n}") for n in range(1500)]
    publisher.publish_all(between)
    cluster.hark("topic", "create", "commands", "--mqtt-filter", scene.name("#"))
    cluster.wait_for_topic("commands")
    publisher.publish(scene.name(), "in the new claim")
    scene.resume(offline).expect_next(*(text for _, text in between), "in the new claim")


@scenario(GROUP)
def retained_messages_outlast_the_start_of_a_claim(scene: Scene) -> None:
    server, publisher = scene.servers.open, scene.connect()
    publisher.publish_all([(scene.name(it), f"old {it}") for it in "abcd"], retain=True)
    server.hark("topic", "create", scene.prefix, "--mqtt-filter", scene.name("#"))
    publisher.publish_all([(scene.name("b"), "new b"), (scene.name("c"), ""), (scene.name("e"), "new e")], retain=True)
    scene.subscriber().expect_next("old a", "new b", "old d", "new e")
    listed = server.node.get(f"/admin/mqtt/retained?filter={scene.prefix}/%23")["messages"]
    expect([it["name"] for it in listed], [scene.name(it) for it in "abde"], "the listed names")
    server.hark("topic", "delete", scene.prefix, "--yes")
    scene.subscriber().expect_only("old a", "old d")
    server.hark("topic", "create", scene.prefix, "--mqtt-filter", scene.name("#"))
    scene.subscriber().expect_only("old a", "old d")


@scenario(GROUP)
def retained_messages_end_with_the_default_topic(scene: Scene) -> None:
    server = scene.own_node()
    scene.connect().publish(scene.name("a"), "old", retain=True)
    server.hark("topic", "delete", "mqtt", "--yes")
    scene.connect().publish(scene.name("b"), "new", retain=True)
    scene.subscriber().expect_only("new")


@scenario("model")
def the_figures_follow_subscriptions_and_deletions(scene: Scene) -> None:
    server, subscriber = scene.own_node(), scene.subscriber()
    scene.connect().publish_all([(scene.name(it), it) for it in "abc"], retain=True)
    subscriber.expect_next("a", "b", "c")
    eventually(lambda: expect(scene.name("#") in server.hark("mqtt", "describe", subscriber.id), True, "the filter"))

    def expect_retained(count: int) -> None:
        expect(len(server.node.get("/admin/mqtt/retained")["messages"]), count, "the listed names")
        lines = server.node.get_bytes("/metrics").decode().splitlines()
        figures = {"retained_messages": count, "connections": 2, "messages_received_total": 3, "messages_sent_total": 3}
        expect([it for name, value in figures.items() if (it := f"hark_mqtt_{name} {value}") not in lines], [], "wrong metrics")

    expect_retained(3)
    server.hark("topic", "empty", "mqtt.retained", "--yes")
    eventually(lambda: expect_retained(0))


@scenario(GROUP)
def claims_may_not_overlap(scene: Scene) -> None:
    server = scene.servers.open
    server.hark("topic", "create", f"{scene.prefix}-a", "--mqtt-filter", scene.name("+/cmd"))
    try:
        server.hark("topic", "create", f"{scene.prefix}-b", "--mqtt-filter", scene.name("7/#"))
    except NotYet as error:
        expect(f"{scene.prefix}-a" in str(error), True, f"the other topic in {error}")
    expect(f"{scene.prefix}-b" in server.node.topics(), False, "the second topic exists")


@scenario(GROUP, *BOTH)
def a_message_above_the_limit_of_its_topic_is_refused(scene: Scene) -> None:
    server = scene.servers.open
    server.hark("topic", "create", scene.prefix, "--mqtt-filter", scene.name("#"), "--max-message-bytes=4KiB")
    for qos in range(3):
        expect_refusal(scene.connect(), scene.name(), qos, (0x80, 0x83, 0x95, 0x97), bytes(range(256)) * 400)
    scene.connect().publish(scene.name(), "small")
    expect(stored(server, scene.prefix), [(scene.name(), "small")], "the records")


def expect_refusal(device: Device, name: str, qos: int, reasons: tuple[int, ...], payload: bytes = b"no", **options: Any) -> None:
    """Version 5 gets a reason if the QoS has a response. Otherwise the connection ends."""
    device.send(packets.publish(device.version, name, payload, qos, **options))
    if device.version == V5 and qos:
        response = device.take(Kind.PUBACK if qos == 1 else Kind.PUBREC)
        expect(response.reason in reasons, True, f"a refusal in {response}")
        device.ping()
    else:
        device.expect_closed(*reasons)
