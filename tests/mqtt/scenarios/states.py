"""Subscribers end with the true state of a device, although several nodes write it."""

import signal
import time
from functools import partial

from tests.harktest.cluster import Cluster
from tests.harktest.mqtt import packets
from tests.harktest.mqtt.device import Device
from tests.harktest.mqtt.packets import Kind, Will
from tests.harktest.node import Node
from tests.harktest.waiting import eventually, expect, until

from .outages import resume_when_available
from .records import stored
from .scene import Scene, scenario

GROUP = "failures"


def gossip_cluster(scene: Scene, *options: str) -> Cluster:
    cluster = scene.own_cluster(*options)
    cluster.create_topic("mqtt", mode="gossip")
    cluster.wait_for_topic("mqtt")
    return cluster


def retained(scene: Scene, levels: str, at: str | None = None) -> dict[str, str]:
    return {it.name: it.text for it in scene.connect(at=at).subscribe(scene.name(levels)).drain()}


@scenario(GROUP)
def a_backlog_from_several_nodes_keeps_its_order(scene: Scene) -> None:
    """The backlog is longer than one read, and spans a change of mode."""
    cluster = gossip_cluster(scene)
    services = [scene.persistent().subscribe(scene.name()) for _ in range(2)]
    for service in services:
        service.disconnect()
    texts: list[str] = []
    for step, node in enumerate(reversed(cluster.nodes * 2)):
        device = scene.connect("valve", at=node.address)
        batch = [f"{step}.{n}" for n in range(1500 if step == 1 else 2)]
        device.publish_all(((scene.name(), it) for it in batch), window=500, retain=True)
        device.disconnect()
        texts += batch
    until("the first node has all", lambda: len(cluster.records("mqtt")) == len(texts))
    scene.resume(services[0]).expect_next(*texts)
    cluster.hark("topic", "mode", "mqtt", "leader", "--partitions=1")
    resume_when_available(scene, services[1]).expect_next(*texts)


@scenario(GROUP)
def a_client_that_moves_on_at_once_keeps_its_session(scene: Scene) -> None:
    cluster = gossip_cluster(scene)
    scene.persistent().disconnect()
    until("the cluster stores sessions", lambda: all(it.get("/admin/mqtt/sessions")["sessions"] for it in cluster.nodes))
    for n in range(5):
        device = scene.persistent(at=cluster.nodes[0].address).subscribe(scene.name(str(n)))
        for node in cluster.nodes[1:]:
            device = scene.resume(device, at=node.address)
        device.publish(scene.name(str(n)), "moved")
        device.expect_next("moved")


@scenario(GROUP)
def live_subscribers_end_with_the_retained_values(scene: Scene) -> None:
    """Two nodes retain the same names while neither hears the other. One also deletes some."""
    cluster = gossip_cluster(scene, "--failure-timeout=30s")
    names = [scene.name(f"state/{n}") for n in range(50)]
    watchers = [scene.connect(at=it.address).subscribe(scene.name("state/#")) for it in cluster.nodes[:2]]
    writers = [scene.connect(at=it.address) for it in cluster.nodes[:2]]
    for writer in writers:
        writer.publish(scene.name("first"), "creates the companion", retain=True)
    for node in cluster.nodes[:2]:
        node.signal(signal.SIGSTOP)
    for writer, text in zip(writers, "ab", strict=True):
        payloads = {name: "" if text == "b" and n % 5 == 0 else text for n, name in enumerate(names)}
        writer.send(*(packets.publish(scene.version, *it, 1, n + 1, retain=True) for n, it in enumerate(payloads.items())))
    for node in cluster.nodes[:2]:
        node.signal(signal.SIGCONT)
    for writer in writers * len(names):
        writer.expect_success(Kind.PUBACK)

    for watcher in watchers:
        last = {it.name: it.text for it in (watcher.receive() for _ in range(2 * len(names)))}

        def check(watcher: Device = watcher, last: dict[str, str] = last) -> None:
            last |= {it.name: it.text for it in watcher.drain()}
            values = {name: text for name, text in last.items() if text}
            for node in cluster.nodes:
                expect(values, retained(scene, "state/#", node.address), "the last values")

        eventually(check)


@scenario(GROUP, mode="leader")
@scenario(GROUP, mode="gossip")
def a_late_will_spares_a_device_that_is_back(scene: Scene, mode: str) -> None:
    """One device is back under a new client id. Two others stay away, and share the name of their wills. One is retired."""
    cluster = scene.own_cluster("--failure-timeout=3s", f"--default-mode={mode}")
    victim, refuge, _ = cluster.nodes
    back, away = scene.name("status/back"), scene.name("status/away")

    eventually(lambda: scene.connect().publish(scene.name("first"), "creates the topics", retain=True))
    cluster.wait_until_healthy()
    scene.connect().publish(away, "online", retain=True)
    scene.connect(will=Will(back, "offline", retain=True)).publish(back, "online", retain=True)
    retired = scene.name("status/retired")
    scene.connect(will=Will(retired, "offline", retain=True)).publish(retired, "online", retain=True)
    for text in "one", "two":
        scene.connect(will=Will(away, text, retain=True))

    def count_sessions() -> int:
        return len(refuge.get("/admin/mqtt/sessions")["sessions"])

    until("the cluster has the sessions", lambda: count_sessions() >= 6)
    victim.kill()
    scene.address = refuge.address
    eventually(lambda: scene.connect().publish(back, "online again", retain=True))
    eventually(lambda: scene.connect().publish(retired, "", retain=True))

    def wills(name: str) -> set[str]:
        return {text for _, text in stored(cluster, "mqtt", name) if not text.startswith("online")}

    cluster.nodes.remove(victim)
    until("both wills are published", lambda: wills(away) == {"one", "two"})
    until("the node's sessions have ended", lambda: all(it["node"] != 0 for it in refuge.get("/admin/mqtt/sessions")["sessions"]))
    expect(wills(back), set(), "the wills of the device that is back")
    values = retained(scene, "status/#")
    expect(values.get(retired), None, "the value of the deleted name")
    expect((values[back], values[away] in ("one", "two")), ("online again", True), "the retained messages")


@scenario(GROUP, mode="leader")
@scenario(GROUP, mode="gossip")
def a_stalled_node_spares_the_devices_that_left_it(scene: Scene, mode: str) -> None:
    """Devices leave a stalled node, with their client ids and with new ones. It finds their connections closed when it continues."""
    cluster = scene.own_cluster("--failure-timeout=3s", f"--default-mode={mode}")
    stalled, refuge, _ = cluster.nodes
    names = [scene.name(f"status/{n}") for n in range(4)]

    def announce(name: str, text: str, client_id: str | None = None) -> Device:
        device = scene.connect(client_id, will=Will(name, "offline", retain=True))
        device.publish(name, text, retain=True)
        return device

    eventually(lambda: scene.connect().publish(scene.name("first"), "creates the topics", retain=True))
    cluster.wait_until_healthy()
    devices = [announce(it, "online") for it in names]
    lost = announce(scene.name("status/lost"), "online")
    stalled.signal(signal.SIGSTOP)
    scene.address = refuge.address
    for n, (name, device) in enumerate(zip(names, devices, strict=True)):
        device.drop()
        eventually(partial(announce, name, "back", device.id if n % 2 else None))
    lost.drop()
    stalled.signal(signal.SIGCONT)
    expected = dict.fromkeys(names, "back") | {scene.name("status/lost"): "offline"}

    def check(node: Node) -> None:
        expect(retained(scene, "status/#", node.address), expected, "the retained messages")

    for node in cluster.nodes:
        eventually(partial(check, node))


@scenario(GROUP)
def a_will_spares_the_value_of_a_connection_that_has_replaced_it(scene: Scene) -> None:
    """The old connection ends last, as after a keep-alive timeout."""
    watcher = scene.subscriber("status")
    old, new = (scene.connect(will=Will(scene.name("status"), it, retain=True)) for it in ("old", "new"))
    old.publish(scene.name("status"), "first", retain=True)
    new.publish(scene.name("status"), "second", retain=True)
    old.disconnect(0x04)
    scene.connect(old.id)
    new.drop()
    watcher.expect_only("first", "second", "new")


@scenario(GROUP)
def a_will_spares_a_value_that_is_stored_at_the_same_time(scene: Scene) -> None:
    scene.own_node()
    scene.connect().publish(scene.name("first"), "creates the topics", retain=True)
    names = [scene.name(f"status/{n}") for n in range(20)]
    for n, name in enumerate(names):
        old, new = (scene.connect(will=Will(name, "offline", retain=True)) for _ in range(2))
        old.drop()
        time.sleep(n % 10 * 0.0005)
        new.publish(name, "back", retain=True)
    eventually(lambda: expect(retained(scene, "status/#"), dict.fromkeys(names, "back"), "the retained messages"))


@scenario(GROUP)
def a_lingering_value_does_not_replace_a_later_one(scene: Scene) -> None:
    scene.own_node("--mqtt-linger=1s")
    watcher, device = scene.subscriber(), scene.connect()
    for qos in 0, 1:
        device.publish(scene.name(), "old", 0, retain=True)
        device.ping()
        scene.connect().publish(scene.name(), "new", qos, retain=True)
        watcher.expect_next("old", "new")
        expect(retained(scene, "a"), {scene.name(): "new"}, "the retained message")


@scenario(GROUP)
def lingering_values_keep_their_order_although_their_node_stalls(scene: Scene) -> None:
    node = scene.own_node("--mqtt-linger=1s").node
    names = [scene.name(str(it)) for it in range(8)]
    watcher = scene.subscriber()
    for payload in "old", "new":
        for name in names:
            device = scene.connect()
            device.publish(name, payload, 0, retain=True)
            device.ping()
    node.signal(signal.SIGSTOP)
    time.sleep(2.5)
    node.signal(signal.SIGCONT)
    for _ in names * 2:
        watcher.receive()
    expect(retained(scene, "#"), dict.fromkeys(names, "new"), "the retained messages")


@scenario(GROUP)
def a_bridge_does_not_get_the_values_back_that_it_has_just_sent(scene: Scene) -> None:
    scene.connect().publish(scene.name("other"), "from another client", retain=True)
    bridge = scene.connect()
    bridge.publish(scene.name("own"), "from the bridge", retain=True)
    no_local = 0x04
    bridge.subscribe(scene.name("#"), no_local | 1).expect_only("from another client")


@scenario(GROUP)
def a_restarted_edge_node_publishes_a_will_over_an_earlier_value(scene: Scene) -> None:
    """A script announces the device through a second connection."""
    hub = scene.own_node(role="hub")
    hub.create_topic("mqtt", mode="gossip")
    edge = scene.own_node("--edge", "--peers", hub.node.peer_address, role="edge")
    edge.wait_for_topic("mqtt")
    scene.connect().publish(scene.name("first"), "creates the companion", retain=True)
    hub.kill()
    eventually(lambda: scene.connect(will=Will(scene.name(), retain=True)))
    scene.connect().publish(scene.name(), "online", retain=True)
    edge.kill()
    edge.restart()
    eventually(lambda: expect(retained(scene, "a"), {scene.name(): "gone"}, "the retained message"))


@scenario(GROUP)
def the_hub_publishes_a_delayed_will_only_for_an_edge_node_that_died(scene: Scene) -> None:
    hub = scene.own_node(role="hub")
    hub.create_topic("mqtt", mode="gossip")
    watcher = scene.subscriber("status")
    edge = scene.own_node("--edge", "--peers", hub.node.peer_address, role="edge")
    edge.wait_for_topic("mqtt")

    def leave(text: str, delay: int) -> Device:
        device = scene.persistent(will=Will(scene.name("status"), text, properties={"will_delay": delay}))
        device.drop()
        listing = f"/admin/mqtt/sessions?prefix={device.id}"
        until("the hub has the offline session", lambda: [it["online"] for it in hub.node.get(listing)["sessions"]] == [False])
        return device

    leave("by the edge node", 1)
    watcher.expect_next("by the edge node")
    scene.resume(leave("cancelled", 4)).disconnect()
    started = time.monotonic()
    leave("by the hub", 5)
    edge.kill()
    watcher.expect_only("by the hub")
    expect(time.monotonic() - started > 5, True, "the will has waited")
    expect(sorted(it for _, it in stored(hub, "mqtt", scene.name("status"))), ["by the edge node", "by the hub"], "the records")


@scenario(GROUP)
def a_refused_message_is_not_retained(scene: Scene) -> None:
    """Neither a new value, nor a new name, nor a deletion."""
    server = scene.own_node()
    server.hark(
        "topic", "create", "small", "--mqtt-filter", scene.name("#"), "--retention-policy=consumed", "--retention-bytes=1MiB"
    )
    before = {scene.name("kept"): "old", scene.name("deleted"): "old"}
    scene.connect().publish_all(before.items(), retain=True)

    def is_refused(levels: str, payload: str, *, retain: bool) -> bool:
        device = scene.connect()
        device.send(packets.publish(scene.version, scene.name(levels), payload, 1, 1, retain=retain), packets.disconnect(0))
        return not any(it.kind == Kind.PUBACK and it.reason < 0x80 for it in device.until_closed())

    until(
        "the topic is full", lambda: is_refused("filler", "x" * 300_000, retain=False) and is_refused("filler", "", retain=False)
    )
    for levels, payload in ("kept", "new"), ("deleted", ""), ("added", "new"):
        expect(is_refused(levels, payload, retain=True), True, f"the refusal for {levels}")
    expect(retained(scene, "#"), before, "the retained messages")
