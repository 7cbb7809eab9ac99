"""Passwords and tokens. Topics named `private.*` need a login."""

import json
import time

from tests.harktest.issuers import Key
from tests.harktest.waiting import expect, until
from tests.harktest.world import PASSWORD, USER

from .scene import MODES, Scene, as_messages, jobs, scenario


@scenario()
def a_password_logs_in(scene: Scene) -> None:
    topic, messages = scene.topic(prefix="private."), as_messages("a")
    scene.start("publish", {"user": USER, "password": PASSWORD}, topic=topic, messages=messages).done()
    scene.start("publish", {"user": USER, "password": PASSWORD}, topic="other", messages=messages).fails(
        "AuthError", "not_authorized"
    )


@scenario(*MODES, slow=True)
def the_rights_for_one_task_are_enough(scene: Scene) -> None:
    topic, group, queue = scene.topic(prefix="private."), scene.name(), scene.name()
    writer = user_with(scene, "write", topic)
    reader = user_with(scene, "read", topic, f"--group={group}", f"--group={queue}")
    readers = [scene.subscribe(topic, reader), scene.start("consume", reader, topic=topic, group=group)]
    readers.append(scene.start("work", reader, topic=topic, queue=queue))
    first, second, third, fourth = ({"json": it} for it in jobs(4))
    scene.start("publish", writer, topic=topic, messages=[first, second | {"id": "a"}, third | {"delay_ms": 1}]).done()
    scene.start("produce", writer, topic=topic, messages=[fourth]).done()
    for it in readers:
        it.wait("message", 4)
        it.stop()
    scene.start("last", reader, topic=topic).wait("message")
    for op in "subscribe", "last", "consume", "work":
        scene.start(op, writer, topic=topic, group=group, queue=queue).fails("AuthError", "not_authorized")
    for op in "publish", "produce":
        scene.start(op, reader, topic=topic, messages=[first]).fails("AuthError", "not_authorized")
    for op in "consume", "work":
        scene.start(op, reader, topic=topic, group="other", queue="other").fails("AuthError", "not_authorized")


@scenario()
def a_refused_token_is_renewed(scene: Scene) -> None:
    key, topic, messages = trusted_key(scene), scene.topic(prefix="private."), as_messages("a")
    expired = key.token(exp=time.time() - 1)
    scene.start("publish", {"tokens": [key.token(aud="other"), key.token()]}, topic=topic, messages=messages).done()
    for client in {"tokens": [expired]}, {"token": expired}:
        scene.start("publish", client, topic=topic, messages=messages).fails("AuthError", "not_authenticated")


@scenario(also=["chromium"])
def a_subscription_outlives_its_token(scene: Scene) -> None:
    key, topic, expiry = trusted_key(scene), scene.topic(prefix="private."), int(time.time()) + 3
    reader = scene.subscribe(topic, {"tokens": [key.token(exp=expiry), key.token()]})
    scene.fill(topic, ["before"])
    time.sleep(max(0, expiry + 1 - time.time()))
    scene.fill(topic, ["after"])
    expect([it["text"] for it in reader.wait("message", 2)], ["before", "after"], "the messages")


def user_with(scene: Scene, *rule: str) -> dict[str, str]:
    user = scene.name("u")
    scene.cluster.hark("user", "add", user, "--password-file=-", text=PASSWORD)
    scene.cluster.change("acl", "allow", user, *rule)
    wait_for_rules(scene)
    return {"user": user, "password": PASSWORD}


def wait_for_rules(scene: Scene) -> None:
    revision = scene.cluster.nodes[0].get("/status")["revision"]
    until("all nodes know the rules", lambda: all(it.get("/status")["revision"] >= revision for it in scene.cluster.nodes))


def trusted_key(scene: Scene) -> Key:
    def create() -> Key:
        key, file = Key("P-256"), scene.world.directory / "keys.json"
        file.write_text(json.dumps(key.jwk()))
        scene.cluster.change("issuer", "set", "app", "app", "--audience=hark", f"--keys-file={file}")
        scene.cluster.change("acl", "allow", "app:ann", "read,write", "private.*")
        wait_for_rules(scene)
        return key

    return scene.world.once("key", create)
