"""Lookups and conditional publishes."""

from typing import Any

from tests.harktest.waiting import expect

from .scene import Scene, as_messages, scenario


@scenario(also=["asyncio"])
def a_version_holds_until_its_key_changes(scene: Scene) -> None:
    topic = scene.topic(3)
    place: dict[str, Any] = {"topic": topic, "key": "ü/?&"}
    [created] = scene.start("publish_if", **place, messages=as_messages(["a", "b"])).done().events("receipt")
    scene.start("publish_if", **place, messages=as_messages(["x", "y"])).fails("ConflictError", "condition_failed")

    [found] = scene.start("last", **place, require_current=True).done().events("message")
    delivered = scene.subscribe(topic, start="earliest").wait("message", 2)[-1]
    expect([found["version"], delivered["version"]], [created["version"]] * 2, "the versions")

    [changed] = scene.start("publish", topic=topic, messages=[{"text": "c", "key": place["key"]}]).done().events("receipt")
    refused = scene.start("publish_if", **place, messages=as_messages(["x"]), version=found["version"])
    refused.fails("ConflictError", "condition_failed")
    scene.start("publish_if", **place, messages=as_messages(["d"]), version=changed["version"]).done()
    scene.expect_stored(topic, ["a", "b", "c", "d"])


@scenario()
def a_lost_response_is_no_conflict(scene: Scene) -> None:
    topic = scene.topic()
    relay, client = scene.relay("vanish", "/topics/[^/]*/records")
    sent = scene.start("publish_if", client, topic=topic, key="k", messages=as_messages(["a", "b"]))
    [receipt] = sent.done().events("receipt")
    expect((relay.has_struck, receipt["duplicate"], receipt["offset"]), (True, True, 1), "the fault, and the receipt")

    scene.start("publish_if", topic=topic, key="k", messages=as_messages(["c"]), version=receipt["version"]).done()
    scene.expect_stored(topic, ["a", "b", "c"])


@scenario("gossip")
def a_gossip_topic_refuses_conditions(scene: Scene) -> None:
    refused = scene.start("publish_if", topic=scene.topic(), key="k", messages=as_messages(["a"]))
    refused.fails("InvalidError", "invalid_request")
