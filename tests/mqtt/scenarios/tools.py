"""MQTT names, retained messages and sessions in the command line."""

import json
import signal
import time
import urllib.error
import urllib.request
from collections.abc import Iterator
from itertools import takewhile
from typing import Any

from tests.harktest import processes
from tests.harktest.cluster import Cluster
from tests.harktest.http import request
from tests.harktest.mqtt import packets
from tests.harktest.mqtt.packets import Kind, Will
from tests.harktest.threads import in_background
from tests.harktest.waiting import Failure, NotYet, eventually, expect, until

from .rights import User, administrator
from .scene import Scene, scenario

GROUP = "model"


def result(server: Cluster, *arguments: str) -> Any:
    return json.loads(server.hark("mqtt", *arguments, "--output=json"))


def client_ids(server: Cluster, *conditions: str) -> list[str]:
    """Follows pages of two sessions."""
    found: list[str] = []
    after: list[str] = []
    while True:
        page = result(server, "sessions", "--max=2", *conditions, *after)
        found += [it["client_id"] for it in page["sessions"]]
        if "next" not in page:
            return found
        after = [f"--after={page['next']}"]


@scenario(GROUP)
def rules_for_names_suffice(scene: Scene) -> None:
    user, other = User(scene), administrator(scene)
    token = scene.file(".token")
    token.touch(0o600)
    token.write_text(user.token)

    def hark(*arguments: str) -> str:
        return processes.run([scene.servers.program, "--server", user.server.address, f"--token-file={token}", *arguments])

    user.rule("deny", "read", "--mqtt", f"{user.home}/secret")
    for name in f"{user.home}/secret", scene.name():
        other.publish(name, "hidden", retain=True)
    device = user.connect().subscribe(f"{user.home}/a", 2)
    hark("pub", f"{user.home}/a", "21", "--retain", "--qos=2", "-H", "unit=C", "-H", "mqtt-content-type=text/plain")
    message = device.receive()
    expect((message.text, message.qos, message.properties["content_type"]), ("21", 2, "text/plain"), "the message")
    expect(hark("sub", f"{user.home}/#", "--until=end"), f"{user.home}/a 21\n", "the retained messages")
    expect(hark("mqtt", "delete-retained", f"{user.home}/#", "--yes"), "deleted 1 retained message\n", "the deletion")
    device.expect_only("")
    refused = [("pub", scene.name(), "1"), ("sub", scene.name()), ("mqtt", "read", f"{user.home}/secret")]
    for arguments in [*refused, ("mqtt", "delete-retained", scene.name())]:
        try:
            hark(*arguments)
        except NotYet as error:
            expect("exited with 77" in str(error), True, str(error))
        else:
            raise Failure(f"hark {arguments} was allowed")


def events(scene: Scene, address: str, filters: list[str], cursor: str = "", token: str = "") -> Iterator[tuple[str, str]]:
    """Opens a stream. Yields the id of each event with its payload, or else with its type, which is empty for a heartbeat."""
    headers = {"last-event-id": cursor} | ({"authorization": f"Bearer {token}"} if token else {})
    call = urllib.request.Request(f"http://{address}/mqtt/stream", json.dumps({"filters": filters}).encode(), headers)
    fields: dict[str, str] = {}
    for line in scene.enter_context(urllib.request.urlopen(call, timeout=30)):
        name, _, value = line.decode().rstrip("\n").partition(": ")
        fields[name] = value
        if line == b"\n":
            yield fields["id"], fields.get("event") or json.loads(fields.get("data", "{}")).get("message", "")
            fields = {}


def expect_events(stream: Iterator[tuple[str, str]], *texts: str) -> list[str]:
    """Returns the ids of the events."""
    found = [next(stream) for _ in texts]
    expect([text for _, text in found], list(texts), "the events")
    return [cursor for cursor, _ in found]


@scenario(GROUP)
def a_stream_continues_at_each_id(scene: Scene) -> None:
    user, other = User(scene), administrator(scene)
    user.rule("deny", "read", "--mqtt", f"{user.home}/secret")

    def follow(cursor: str = "") -> Iterator[tuple[str, str]]:
        return events(scene, user.server.address, [f"{user.home}/#"], cursor, user.token)

    other.publish(f"{user.home}/a", "state", retain=True)
    stream = follow()
    start, _, live = expect_events(stream, "", "state", "live")
    other.publish_all((f"{user.home}/{it}", it) for it in ("1", "secret", "2"))
    first, second = expect_events(stream, "1", "2")
    user.server.hark("topic", "create", scene.prefix, "--mqtt-filter", f"{user.home}/#")
    other.publish(f"{user.home}/b", "claimed", 0)
    (claimed,) = expect_events(stream, "claimed")
    for cursor, texts in (live, ["1", "2"]), (first, ["2"]), (second, []):
        resumed = (it for it in follow(cursor) if it[1] != "live")
        expect_events(resumed, "", *texts, "claimed")
    replayed = {text for _, text in takewhile(lambda it: it[1] != "live", follow(start))}
    expect(replayed, {"", "1", "2", "claimed", "state"}, "the events after an id from before the retained messages")

    user.server.hark("topic", "delete", scene.prefix, "--yes")
    other.publish(f"{user.home}/b", "unclaimed")
    expect_events((it for it in follow(claimed) if it[1] != "live"), "", "unclaimed")
    for cursor in "retained", f"{live}.", live[1:]:
        try:
            next(follow(cursor))
        except urllib.error.HTTPError as error:
            expect(json.load(error)["error"]["code"], "invalid_cursor", "the error")
        else:
            raise Failure(f"the cursor {cursor} was accepted")


def a_subscriber_outlives_its_node(scene: Scene, cluster: Cluster) -> None:
    """Stops the first node while `hark sub` is suspended, so that all later messages are published before it reconnects."""
    publisher = scene.connect(at=cluster.nodes[1].address)
    publisher.publish(scene.name(), "state", retain=True)
    subscriber = scene.start([scene.servers.program, "--server", cluster.servers, "sub", scene.name("#")])

    def printed() -> list[str]:
        return [it.split()[1] for it in scene.file(".log").read_text().splitlines() if it.startswith(scene.prefix)]

    until("the retained message is printed", lambda: printed() == ["state"])
    publisher.publish(scene.name(), "before")
    until("the first message is printed", lambda: printed() == ["state", "before"])
    subscriber.send_signal(signal.SIGSTOP)
    cluster.nodes[0].stop()
    texts = [str(n) for n in range(300)]
    publisher.publish_all(((scene.name(), it) for it in texts), window=100)
    subscriber.send_signal(signal.SIGCONT)
    eventually(lambda: expect(printed(), ["state", "before", *texts], "the printed messages"))


@scenario(GROUP, mode="leader")
@scenario(GROUP, mode="gossip")
def sessions_are_selected_and_deleted(scene: Scene, mode: str) -> None:
    cluster = scene.own_cluster(f"--default-mode={mode}")
    watcher = scene.connect("watcher").subscribe(scene.name())
    will = Will(scene.name(), properties={"will_delay": 3600})
    devices = [scene.persistent(f"pump-{n}", at=cluster.nodes[n % 3].address, will=will) for n in range(7)]
    for device in devices[:5]:
        device.drop()
    ids = [it.id for it in devices]
    eventually(lambda: expect(client_ids(cluster, "--state=offline"), ids[:5], "the offline sessions"))
    eventually(lambda: expect(client_ids(cluster, "--state=online", "--prefix=pump"), ids[5:], "the online sessions"))
    node = result(cluster, "describe", "pump-1")["session"]["node"]
    expect(client_ids(cluster, f"--node={node}"), ["pump-1", "pump-4"], "the sessions of a node")
    expect(client_ids(cluster, "--offline-for=1h") + client_ids(cluster, "--of-user=ann"), [], "the sessions")

    returned = scene.resume(devices[2], at=cluster.nodes[2].address)
    result(cluster, "delete-sessions", "--offline-for=0s", "--yes")
    expect(client_ids(cluster, "--state=offline"), [], "the offline sessions")
    returned.ping()
    until("the returned client is listed", lambda: client_ids(cluster, "--prefix=pump") == [ids[2], *ids[5:]])
    scene.persistent("pump-1", at=cluster.nodes[1].address)
    until("all are listed", lambda: len(client_ids(cluster, "--prefix=pump")) == 4)
    deleted = result(cluster, "delete-sessions", "--prefix=pump", "--yes")
    expect(deleted, {"deleted": 4, "unconfirmed": 0, "unavailable": []}, "the result")
    for device in returned, *devices[5:]:
        device.until_closed()
    watcher.expect_only()
    expect(client_ids(cluster), ["watcher"], "the remaining sessions")
    a_subscriber_outlives_its_node(scene, cluster)


@scenario(GROUP, mode="leader")
@scenario(GROUP, mode="gossip")
def a_client_that_returns_during_a_deletion_keeps_its_session(scene: Scene, mode: str) -> None:
    cluster = scene.own_cluster(f"--default-mode={mode}")
    ids = [f"pump-{n:03}" for n in range(90)]
    for n, client in enumerate(ids):
        scene.persistent(client, at=cluster.nodes[n % 3].address).disconnect()
    until("all are offline", lambda: len(result(cluster, "sessions", "--state=offline")["sessions"]) == len(ids))
    returned = [scene.open(client, at=cluster.nodes[n % 2].address) for n, client in enumerate(ids)]
    route = "/admin/mqtt/sessions/delete-matching"
    deletion = in_background(lambda: request(cluster.nodes[2].address, route, {"online": False}))
    for device in reversed(returned):
        device.send(packets.connect(device.version, device.id, clean=False, session_expiry=3600))
        # Spreads the connects over the time of the deletion.
        time.sleep(0.003)
    expect(json.loads(deletion.result())["unavailable"], [], "the unavailable coordinators")
    ended = sum(not it.expect_success(Kind.CONNACK).session_present for it in returned)
    if mode == "leader":
        expect(json.loads(deletion.result())["deleted"], ended, "the number of deleted sessions")
    until("all are online", lambda: len(result(cluster, "sessions", "--state=online")["sessions"]) == len(ids))
    for device in returned:
        device.ping()
