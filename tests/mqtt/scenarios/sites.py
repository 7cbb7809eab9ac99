"""Clients that move between the nodes of a gossip cluster, and the wills of those nodes."""

import itertools
import signal
import socket
from functools import partial

from tests.harktest import processes
from tests.harktest.cluster import Cluster, SingleNode
from tests.harktest.http import request
from tests.harktest.mqtt import packets
from tests.harktest.mqtt.device import Device
from tests.harktest.mqtt.packets import Kind, Will
from tests.harktest.node import Node
from tests.harktest.waiting import eventually, expect, until

from .outages import resume_when_available
from .records import stored
from .scene import Scene, scenario
from .states import gossip_cluster, retained

GROUP = "failures"


class Inbox:
    """The QoS 2 state of a subscriber that answers each PUBREL, and no PUBLISH."""

    def __init__(self) -> None:
        self.held: set[int] = set()
        self.received: list[str] = []

    def receive_up_to(self, device: Device, text: str) -> None:
        while text not in self.received:
            packet = device.next_packet()
            if packet.kind == Kind.PUBREL:
                self.held.discard(packet.id)
                device.send(packets.acknowledgement(Kind.PUBCOMP, packet.id))
            elif packet.id not in self.held:
                self.held.add(packet.id)
                self.received.append(packet.text)


@scenario(GROUP)
def moves_and_restarts_repeat_nothing(scene: Scene) -> None:
    cluster = gossip_cluster(scene, "--failure-timeout=3s")
    edge = scene.own_node("--edge", "--peers", cluster.nodes[1].peer_address, role="edge")
    edge.wait_for_topic("mqtt")
    scene.address = cluster.nodes[1].address
    eventually(lambda: scene.connect().publish(scene.name("first"), "creates the companion", retain=True))
    scene.persistent().disconnect()
    cluster.wait_until_healthy()
    check_moves(scene, cluster, [*cluster.nodes, edge.node] * 2)
    check_restarts(scene, cluster, edge.node)


@scenario(GROUP)
def an_id_that_an_isolated_node_has_reused_hides_no_message(scene: Scene) -> None:
    """The first message is lost on its way from both nodes. The second gets its packet id, in a new session."""
    hub = scene.own_node(role="hub")
    hub.create_topic("mqtt", mode="gossip")
    edge = scene.own_node("--edge", "--peers", hub.node.peer_address, role="edge")
    edge.wait_for_topic("mqtt")
    device = scene.persistent()
    until("the hub has the session", lambda: device.id in str(hub.node.get("/admin/mqtt/sessions")))
    device.subscribe(scene.name("first"), 2).publish(scene.name("first"), "first", 2)
    packet_id = device.take(Kind.PUBLISH).id
    eventually(lambda: expect(len(stored(hub, "mqtt", scene.name("first"))), 1, "the hub's records"))
    device = scene.resume(device, at=hub.address)
    expect(device.take(Kind.PUBLISH).id, packet_id, "the packet id after the move")
    device.disconnect()

    hub.kill()
    inbox = Inbox()
    device = scene.persistent(device.id)
    device.subscribe(scene.name("second"), 2).publish(scene.name("second"), "second", 2)
    inbox.receive_up_to(device, "second")
    expect(inbox.held, {packet_id}, "the packet ids")
    edge.kill()
    hub.restart()
    scene.address = hub.address
    inbox.receive_up_to(resume_when_available(scene, device), "first")


@scenario(GROUP, label="hub", begins_on_edge=False, is_healed=False)
@scenario(GROUP, label="edge", begins_on_edge=True, is_healed=False)
@scenario(GROUP, label="back", begins_on_edge=False, is_healed=True)
def a_reused_id_loses_no_publish(scene: Scene, *, begins_on_edge: bool, is_healed: bool) -> None:
    """A client completes a publish across a broken link, and publishes the same again with its packet id. That packet is lost, so
    the client resends it to its first node. The two nodes run in turns."""
    hub = scene.own_node(role="hub")
    hub.create_topic("mqtt", mode="gossip")
    edge = scene.own_node("--edge", "--peers", hub.node.peer_address, role="edge")
    edge.wait_for_topic("mqtt")
    first, second = (edge, hub) if begins_on_edge else (hub, edge)
    name = scene.name("pulse")

    scene.address = first.address
    device = eventually(scene.persistent)
    send_with_first_id(scene, device, name, dup=False)
    device.disconnect()
    first.kill()

    visitor = eventually(lambda: scene.try_connect(device.id, at=second.address, clean=False, session_expiry=3600))
    visitor.send(packets.acknowledgement(Kind.PUBREL, 1))
    visitor.take(Kind.PUBCOMP)
    visitor.disconnect()
    second.kill()

    first.restart()
    if is_healed:
        second.restart()
    # The node disconnects the client if the other node's newer session arrives after the connect. The client then resends.
    eventually(lambda: send_with_first_id(scene, resume_when_available(scene, device), name, dup=True))
    eventually(lambda: expect(len(stored(first, "mqtt", name)), 2, "the records"))


@scenario(GROUP)
def a_resend_is_stored_once_while_all_sites_are_online(scene: Scene) -> None:
    """The edge nodes have no link to each other."""
    hub = scene.own_node(role="hub")
    hub.create_topic("mqtt", mode="gossip")
    edges = [scene.own_node("--edge", "--peers", hub.node.peer_address, role=it) for it in ("north", "south")]
    for edge in edges:
        edge.wait_for_topic("mqtt")

    for n, node in enumerate([hub, *edges]):
        name = scene.name(f"pulse/{n}")
        device = scene.persistent(at=node.address)
        send_with_first_id(scene, device, name, dup=False)
        send_with_first_id(scene, scene.resume(device, at=node.address), name, dup=True)
        expect(len(stored(node, "mqtt", name)), 1, "the records")


def send_with_first_id(scene: Scene, device: Device, name: str, *, dup: bool) -> None:
    device.send(packets.publish(scene.version, name, "1", 2, 1, dup=dup))
    device.expect_success(Kind.PUBREC, 1)


def check_moves(scene: Scene, cluster: Cluster, route: list[Node]) -> None:
    """A client leaves each node with open QoS 2 exchanges in both directions. It acknowledges no message."""
    name = scene.name("moves")
    device = scene.persistent(at=route[0].address).subscribe(name, 2)
    inbox = Inbox()

    def publish(n: int, *, dup: bool) -> None:
        device.send(packets.publish(scene.version, name, str(n), 2, n + 1, dup=dup))
        device.expect_success(Kind.PUBREC, n + 1)

    for n, node in enumerate(route):
        if n:
            device = scene.resume(device, at=node.address)
            publish(n - 1, dup=True)
            device.release(n)
        publish(n, dup=False)
        inbox.receive_up_to(device, str(n))
        if n % 2:
            device.drop()
    texts = [str(n) for n in range(len(route))]
    expect(inbox.received, texts, "the messages")
    eventually(lambda: expect(sorted(it for _, it in stored(cluster, "mqtt", name)), texts, "the records"))


def check_restarts(scene: Scene, cluster: Cluster, edge: Node) -> None:
    """The edge node first restarts before the cluster notices. Then it and a hub stay away until their wills are published."""
    hub, refuge, _ = cluster.nodes
    watcher = scene.connect(at=refuge.address).subscribe(scene.name("status/#"))

    def leave_wills(node: Node) -> list[Device]:
        devices = []
        for expiry, delay, retain in itertools.product((0, 3600), (0, 1), (False, True)):
            client = scene.new_id()
            will = Will(scene.name(f"status/{client}"), client, retain=retain, properties={"will_delay": delay})
            devices.append(scene.connect(client, at=node.address, will=will, session_expiry=expiry))
        return devices

    def expect_wills(devices: list[Device]) -> None:
        expect({watcher.receive().text for _ in devices}, {it.id for it in devices}, "the wills")

    def expect_withdrawn(devices: list[Device]) -> None:
        """A node that is killed before it has withdrawn a published will leaves the cluster to publish it again."""
        listed = {it["client_id"] for it in refuge.get("/admin/mqtt/sessions")["sessions"]}
        for client in listed & {it.id for it in devices}:
            description = request(refuge.address, "/admin/mqtt/sessions/describe", {"client_id": client})
            expect(scene.name("status/") in description.decode(), False, f"the cluster has the will of {client}")

    def restart(node: Node, devices: list[Device]) -> None:
        """A clean start waits for the will of the previous connection."""
        node.start()
        eventually(lambda: node.get_bytes("/healthz"))
        for device in devices:
            last = eventually(partial(scene.connect, device.id, at=node.address))
        last.publish(scene.name("status/restarted"), "restarted")

    early = leave_wills(edge)
    processes.kill(edge.process)
    edge.start()
    expect_wills(early)
    eventually(lambda: expect_withdrawn(early))
    eventually(lambda: edge.get_bytes("/readyz"))

    wills = {edge: leave_wills(edge), hub: leave_wills(hub)}
    movers = []
    for node in wills:
        mover = scene.persistent(at=node.address)
        # Each change but the last starts an upload, so that the last one finds the uploads busy.
        for levels in "a", "b", "kept":
            mover.subscribe(scene.name(levels))
        node.kill()
        movers.append(mover)
    expect_wills(wills[edge] + wills[hub])
    for mover in movers:
        expect(resume_when_available(scene, mover).unsubscribe(scene.name("kept")), [0], "the last subscription")
    for node, devices in wills.items():
        restart(node, devices)
        watcher.expect_next("restarted")


@scenario(GROUP)
def the_wills_of_an_isolated_node_spare_its_later_values(scene: Scene) -> None:
    """The two nodes run in turns. Meanwhile one device reconnects, one goes to sleep, one fails, and one falls silent."""
    hub = scene.own_node(role="hub")
    hub.create_topic("mqtt", mode="gossip")
    edge = scene.own_node("--edge", "--peers", hub.node.peer_address, role="edge")
    edge.wait_for_topic("mqtt")
    scene.connect(at=hub.address).publish(scene.name("first"), "creates the companion", retain=True)
    edge.wait_for_topic("mqtt.retained")
    watchers = [scene.connect().subscribe(scene.name("status/#"))]
    names = back, asleep, failed, silent = [scene.name(f"status/{it}") for it in ("back", "asleep", "failed", "silent")]

    def announce(name: str, client_id: str | None = None) -> Device:
        device = scene.connect(client_id, will=Will(name, "offline", retain=True))
        device.publish(name, "online", retain=True)
        return device

    def expect_values(values: dict[str, str], node: SingleNode) -> None:
        eventually(lambda: expect(retained(scene, "status/#", node.address), values, "the retained messages"))

    returning, sleeping, failing, dying = map(announce, names)
    expect_values(dict.fromkeys(names, "online"), hub)
    until("the hub has the sessions", lambda: dying.id in str(hub.node.get("/admin/mqtt/sessions")))
    hub.kill()
    returning = announce(back, returning.id)
    dying.publish(silent, "busy", retain=True)
    sleeping.publish(asleep, "asleep", retain=True)
    sleeping.disconnect()
    failing.publish(failed, "busy", retain=True)
    edge.node.signal(signal.SIGSTOP)
    hub.restart()
    watchers.append(scene.connect(at=hub.address).subscribe(scene.name("status/#")))
    expect_values(dict.fromkeys(names, "offline"), hub)
    failing.drop()
    edge.node.signal(signal.SIGCONT)
    returning.until_closed()
    announce(back, returning.id)

    expected = {back: "online", asleep: "asleep", failed: "offline", silent: "offline"}
    for node in hub, edge:
        expect_values(expected, node)
    for watcher in watchers:
        last: dict[str, str] = {}

        def check(watcher: Device = watcher, last: dict[str, str] = last) -> None:
            last |= {it.name: it.text for it in watcher.drain()}
            expect(last, expected, "the last values")

        eventually(check)


@scenario(GROUP, mode="leader")
@scenario(GROUP, mode="gossip")
def an_abandoned_connect_takes_no_session(scene: Scene, mode: str) -> None:
    """A stalled node finds a CONNECT whose client has given up, and is connected to another node."""
    cluster = scene.own_cluster("--failure-timeout=30s", f"--default-mode={mode}")
    # A node answers soonest for the client ids that it coordinates itself.
    for _ in range(12):
        abandon_connect(scene, cluster.nodes[1])


def abandon_connect(scene: Scene, stalled: Node) -> None:
    device = eventually(scene.persistent)
    device.subscribe(scene.name(device.id), 2)
    until("the cluster has the session", lambda: device.id in str(stalled.get("/admin/mqtt/sessions")))
    device = scene.resume(scene.resume(device, at=stalled.address))
    stalled.signal(signal.SIGSTOP)
    abandoned = scene.open(device.id, at=stalled.address)
    abandoned.send(packets.connect(scene.version, device.id, clean=False, session_expiry=3600))
    abandoned.stream.socket.shutdown(socket.SHUT_WR)
    stalled.signal(signal.SIGCONT)
    abandoned.until_closed()
    device.publish(scene.name(device.id), "still connected", 2)
    device.expect_next("still connected")
