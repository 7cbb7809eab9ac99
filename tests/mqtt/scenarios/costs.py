"""The disk reads of retained messages, and QoS 0 messages that wait for a common sync."""

import random
from pathlib import Path

from tests.harktest.cluster import Cluster, SingleNode
from tests.harktest.mqtt import packets
from tests.harktest.waiting import expect

from .scene import Scene, scenario

GROUP = "model"
COUNT = 3000
SIZE = 800


def bytes_read(servers: Cluster) -> int:
    """Returns the bytes that the nodes have read from files, including the page cache."""
    return sum(int(Path(f"/proc/{it.process.pid}/io").read_text().split()[1]) for it in servers.nodes)


def retain_shuffled(scene: Scene) -> list[str]:
    """Returns the payloads in the order of their names."""
    messages = [(scene.name(f"{n:04}"), f"{n:04}".ljust(SIZE)) for n in range(COUNT)]
    shuffled = random.Random(1).sample(messages, COUNT)
    scene.connect().publish_all(shuffled, window=500, retain=True)
    return [payload for _, payload in messages]


@scenario(GROUP)
def shuffled_retained_messages_are_read_once(scene: Scene) -> None:
    server = scene.own_node("--scrub-rate=0")
    payloads = retain_shuffled(scene)
    before = bytes_read(server)
    subscribers = [scene.connect(receive_maximum=window).subscribe(scene.name("#")) for window in (1, 20, 256)]
    for subscriber in subscribers:
        subscriber.expect_only(*payloads)
    passes = (bytes_read(server) - before) / (COUNT * SIZE)
    expect(passes < 4, True, f"few passes over the log, not {passes:.1f}")


@scenario(GROUP)
def many_single_subscriptions_get_only_their_own_message(scene: Scene) -> None:
    """After some lookups, the node reads the messages of all names ahead."""
    scene.own_node()
    payloads = retain_shuffled(scene)
    subscriber = scene.connect()
    for payload in random.Random(2).sample(payloads, 200):
        subscriber.subscribe(scene.name(payload.strip()), 0).expect_next(payload)
    subscriber.expect_only()


@scenario(GROUP)
def a_replay_shows_the_changes_since_the_last_one(scene: Scene) -> None:
    """The messages that were read ahead are still in memory, on the leader and on the other nodes."""
    cluster = scene.own_cluster("--failure-timeout=10s")
    payloads = retain_shuffled(scene)
    for node in cluster.nodes:
        scene.connect(at=node.address).subscribe(scene.name("#"), 0).expect_only(*payloads)
    scene.connect().publish_all([(scene.name("0000"), ""), (scene.name("2000"), "new")], retain=True)
    payloads[2000] = "new"
    for node in cluster.nodes:
        scene.connect(at=node.address).subscribe(scene.name("#"), 0).expect_only(*payloads[1:])


@scenario(GROUP)
def only_qos_0_lingers(scene: Scene) -> None:
    scene.own_node("--mqtt-linger=10s")
    subscriber, publisher = scene.subscriber(), scene.connect()
    publisher.publish(scene.name(), "waits", 0)
    publisher.ping()
    subscriber.expect_only()
    publisher.publish(scene.name(), "acknowledged")
    subscriber.expect_only("waits", "acknowledged")
    publisher.publish(scene.name(), "last", 0)
    publisher.disconnect()
    subscriber.expect_only("last")


@scenario(GROUP)
def lingering_messages_share_a_sync(scene: Scene) -> None:
    server = scene.own_node("--mqtt-linger=2s")
    subscriber, devices = scene.subscriber(options=0), [scene.connect() for _ in range(10)]
    subscriber.expect_only()
    before = syncs(server)
    for n in range(5):
        for device in devices:
            device.publish(scene.name(device.id), str(n), 0)
            device.ping()
    received = [subscriber.receive() for _ in range(5 * len(devices))]
    used = syncs(server) - before
    for device in devices:
        expect([it.text for it in received if it.name == scene.name(device.id)], list("01234"), "a device's messages")
    expect(used <= 6, True, f"few syncs, not {used}")


@scenario(GROUP)
def a_refusal_concerns_only_its_own_lingering_message(scene: Scene) -> None:
    scene.own_node("--mqtt-linger=1s", "--max-message-bytes=10000")
    subscriber, good, bad = scene.subscriber(options=0), scene.connect(), scene.connect()
    bad.send(packets.publish(scene.version, scene.name(), "x" * 20_000))
    good.publish(scene.name(), "good", 0)
    bad.until_closed()
    subscriber.expect_only("good")
    good.ping()


def syncs(server: SingleNode) -> float:
    return server.metric('hark_store_waits_total{for="disk"}')
