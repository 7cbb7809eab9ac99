"""Sessions and retained messages in `hark backup` and `hark restore`."""

from tests.harktest.waiting import expect

from .records import expect_by_name
from .scene import Scene, scenario

GROUP = "model"


@scenario(GROUP, mode="leader")
@scenario(GROUP, mode="gossip")
def devices_continue_in_a_new_cluster(scene: Scene, mode: str) -> None:
    old = scene.own_node(f"--default-mode={mode}", role="old")
    old.hark("topic", "create", "commands", "--mqtt-filter", scene.name("cmd"))
    publisher, sleeper = scene.connect(), scene.persistent().subscribe(scene.name("#"))
    member = scene.persistent().subscribe(f"$share/g/{scene.name('data')}")
    member.disconnect()
    publisher.publish(scene.name("data"), "done")
    sleeper.expect_only("done")
    sleeper.disconnect()
    waiting = [(scene.name("data"), "waiting"), (scene.name("cmd"), "open")]
    publisher.publish_all(waiting, retain=True)
    # A stop uploads the sessions of the local log.
    old.node.process.terminate()
    old.node.process.wait()
    old.restart()
    for _ in range(2):
        old.hark("backup", str(scene.file("-backup")))
    expect("2 MQTT sessions" in old.hark("restore", str(scene.file("-backup")), "--check"), True, "sessions in the backup")
    old.kill()

    scene.own_node(role="new").hark("restore", str(scene.file("-backup")))
    scene.connect().publish(scene.name("data"), "new")
    resumed = scene.resume(sleeper)
    expect_by_name(resumed, [*waiting, (scene.name("data"), "new")])
    resumed.expect_only()
    scene.resume(member).expect_next("done", "waiting", "new")
    expect_by_name(scene.subscriber(), waiting)
    scene.persistent(publisher.id)


@scenario(GROUP)
def a_deleted_topic_returns_without_repeating_messages(scene: Scene) -> None:
    server = scene.own_node()
    server.hark("topic", "create", "commands", "--mqtt-filter", scene.name("cmd"))
    publisher, connected = scene.connect(), scene.subscriber("cmd")
    sleeper = scene.persistent().subscribe(scene.name("cmd"))
    publisher.publish(scene.name("cmd"), "done")
    sleeper.expect_only("done")
    sleeper.disconnect()
    publisher.publish(scene.name("cmd"), "waiting")
    connected.expect_only("done", "waiting")
    server.hark("backup", str(scene.file("-backup")))
    server.hark("topic", "delete", "commands", "--yes")
    server.hark("restore", str(scene.file("-backup")), "--topic=commands")
    publisher.publish(scene.name("cmd"), "new")
    connected.expect_only("new")
    scene.resume(sleeper).expect_only("waiting", "new")
