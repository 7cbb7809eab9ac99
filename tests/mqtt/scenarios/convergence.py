"""An ended session stays ended, a will arrives once, a resend is not lost, and a value never goes back."""

import json
import time
from typing import Any

from confluent_kafka import Producer

from tests.harktest.cluster import SingleNode
from tests.harktest.http import request
from tests.harktest.mqtt import packets
from tests.harktest.mqtt.packets import Kind, Will
from tests.harktest.waiting import eventually, expect, until

from .outages import resume_when_available
from .records import stored
from .scene import Scene, scenario

GROUP = "failures"


@scenario(GROUP)
def a_subscription_waits_for_a_retained_value_that_arrives_after_its_message(scene: Scene) -> None:
    """Gossip may deliver a topic ahead of its companion. Here the two records are published in that order instead."""
    server = scene.own_node()
    server.create_topic("mqtt", mode="gossip")
    scene.connect().publish(scene.name("first"), "creates the companion", retain=True)

    def publish(topic: str, key: str, headers: dict[str, str]) -> Any:
        record = {"topic": topic, "key": key, "message": "value", "headers": {"mqtt-retain": "1", **headers}}
        return json.loads(request(server.address, "/publish", record))

    last = publish("mqtt.retained", scene.name("second"), {})
    publish("mqtt", scene.name("late"), {"mqtt-copy": f"{last['partition']}.{last['offset'] + 1}.{last['timestamp']}"})
    subscriber = scene.subscriber("late")
    time.sleep(0.3)
    publish("mqtt.retained", scene.name("late"), {})
    subscriber.expect_only("value")


@scenario(GROUP, slow=True)
def a_subscription_on_another_node_gets_a_value_that_was_just_retained(scene: Scene) -> None:
    """The other node may have heard of the message, and lack the message, its copy, or both."""
    cluster = scene.own_cluster()
    cluster.create_topic("mqtt", mode="gossip")
    publisher = eventually(scene.connect)
    publisher.publish(scene.name("first"), "creates the companion", retain=True)
    cluster.wait_for_topic("mqtt.retained")

    for number in range(1000):
        name = scene.name(str(number))
        subscriber = scene.connect(at=cluster.nodes[1 + number % 2].address)
        publisher.publish(name, "value", retain=True)
        subscriber.try_subscribe({name: 0})
        expect(subscriber.receive().name, name, "the name of the first message")
        subscriber.drop()


@scenario(GROUP)
def sessions_stay_ended_whichever_node_has_missed_that(scene: Scene) -> None:
    """The two nodes run in turns, and each ends sessions that were last on the other."""
    hub, edge = hub_and_edge(scene)
    of_hub = scene.persistent(at=hub.address).subscribe(scene.name())
    kept, cleaned, deleted = (scene.persistent().subscribe(scene.name()) for _ in range(3))
    for device in of_hub, kept, cleaned, deleted:
        device.disconnect()

    until("the hub has the sessions", lambda: len(listed(hub)) == 4)
    hub.kill()
    eventually(lambda: scene.connect(of_hub.id)).disconnect()
    edge.kill()
    hub.restart()
    eventually(lambda: scene.connect(cleaned.id, at=hub.address)).disconnect()
    request(hub.address, "/admin/mqtt/sessions/delete", {"client_id": deleted.id})
    hub.kill()
    hub.restart()
    edge.restart()

    eventually(lambda: expect(listed(edge), {kept.id}, "the sessions that the edge node lists"))
    scene.persistent(of_hub.id, at=hub.address)
    for device in cleaned, deleted:
        scene.persistent(device.id)
    scene.resume(kept)


@scenario(GROUP)
def a_will_that_both_sides_publish_arrives_once(scene: Scene) -> None:
    """The two nodes run in turns. One will is retained, and the other expires."""
    hub, edge = hub_and_edge(scene)
    scene.connect(at=hub.address).publish(scene.name("first"), "creates the companion", retain=True)
    edge.wait_for_topic("mqtt.retained")
    offline = scene.persistent(at=hub.address).subscribe(scene.name("status/#"))
    offline.disconnect()
    wills = [
        Will(scene.name("status/a"), "retained", retain=True),
        Will(scene.name("status/b"), "expiring", properties={"message_expiry": 3600}),
    ]
    devices = [scene.connect(will=it) for it in wills]
    until("the hub has the sessions", lambda: {it.id for it in devices} <= listed(hub))

    hub.kill()
    for device in devices:
        device.drop()
    until("the edge node has published the wills", lambda: all(stored(edge, "mqtt", it.name) for it in wills))
    edge.kill()
    hub.restart()
    until("the hub has published the wills", lambda: all(stored(hub, "mqtt", it.name) for it in wills))

    edge.restart()
    eventually(scene.connect).publish(scene.name("status/c"), "last")
    until("the hub has the edge node's messages", lambda: bool(stored(hub, "mqtt", scene.name("status/c"))))
    received = scene.resume(offline, at=hub.address).drain()
    expect(sorted(it.text for it in received), ["expiring", "last", "retained"], "the backlog")


@scenario(GROUP)
def a_reused_packet_id_is_no_repeat_for_a_node_that_missed_its_release(scene: Scene) -> None:
    """The second publish has the id, name and payload of the first. It is lost on its way to the edge node, and resent to the hub."""
    hub, edge = hub_and_edge(scene)
    device = scene.persistent()
    device.send(packets.publish(scene.version, scene.name(), "toggle", 2, 7))
    device.expect_success(Kind.PUBREC, 7)
    # A change of subscriptions waits for the hub's copy, which then has the open publish.
    device.subscribe(scene.name("other"))
    until("the hub has the message", lambda: len(stored(hub, "mqtt", scene.name())) == 1)
    hub.kill()
    device.release(7)
    edge.kill()

    hub.restart()
    scene.address = hub.address
    device = resume_when_available(scene, device)
    device.send(packets.publish(scene.version, scene.name(), "toggle", 2, 7, dup=True))
    device.expect_success(Kind.PUBREC, 7)
    expect(len(stored(hub, "mqtt", scene.name())), 2, "the records")


@scenario(GROUP)
def an_overlapping_subscription_does_not_overtake_an_open_transaction(scene: Scene) -> None:
    node = scene.own_node()
    dashboard = scene.subscriber()
    sensor = scene.connect()
    sensor.publish(scene.name("level"), "2", retain=True)
    sensor.publish(scene.name("mode"), "auto", retain=True)
    dashboard.expect_next("2", "auto")

    producer = Producer({"bootstrap.servers": node.address, "transactional.id": "commands", "log_level": 0})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce("mqtt", b"close", b"valve")
    producer.flush(30)
    for text in "345":
        sensor.publish(scene.name("level"), text, retain=True)

    dashboard.subscribe(scene.name("+")).expect_next("auto")
    producer.commit_transaction(30)
    dashboard.expect_only("3", "4", "5")


def hub_and_edge(scene: Scene) -> tuple[SingleNode, SingleNode]:
    """Starts both in gossip mode. Clients connect to the edge node by default."""
    hub = scene.own_node(role="hub")
    hub.create_topic("mqtt", mode="gossip")
    edge = scene.own_node("--edge", "--peers", hub.node.peer_address, role="edge")
    edge.wait_for_topic("mqtt")
    return hub, edge


def listed(server: SingleNode) -> set[str]:
    return {it["client_id"] for it in server.node.get("/admin/mqtt/sessions")["sessions"]}
