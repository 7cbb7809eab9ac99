"""Passwords and tokens. Topics named `private.*` need a login."""

import json
import time

from issuers import Key
from scene import Scene, as_messages, scenario
from waiting import expect, until
from world import PASSWORD, USER


@scenario("logins")
def a_password_logs_in(scene: Scene) -> None:
    topic, messages = scene.topic(prefix="private."), as_messages("a")
    scene.start("publish", {"user": USER, "password": PASSWORD}, topic=topic, messages=messages).done()
    scene.start("publish", {"user": USER, "password": PASSWORD}, topic="other", messages=messages).fails(
        "AuthError", "not_authorized"
    )


@scenario("logins")
def a_refused_token_is_renewed(scene: Scene) -> None:
    key, topic, messages = trusted_key(scene), scene.topic(prefix="private."), as_messages("a")
    expired = key.token(exp=time.time() - 1)
    scene.start("publish", {"tokens": [key.token(aud="other"), key.token()]}, topic=topic, messages=messages).done()
    for client in {"tokens": [expired]}, {"token": expired}:
        scene.start("publish", client, topic=topic, messages=messages).fails("AuthError", "not_authenticated")


@scenario("logins", also=["chromium"])
def a_subscription_outlives_its_token(scene: Scene) -> None:
    key, topic, expiry = trusted_key(scene), scene.topic(prefix="private."), int(time.time()) + 3
    reader = scene.subscribe(topic, {"tokens": [key.token(exp=expiry), key.token()]})
    scene.fill(topic, ["before"])
    time.sleep(max(0, expiry + 1 - time.time()))
    scene.fill(topic, ["after"])
    expect([it["text"] for it in reader.wait("message", 2)], ["before", "after"], "the messages")


def trusted_key(scene: Scene) -> Key:
    def create() -> Key:
        key, file = Key("P-256"), scene.world.directory / "keys.json"
        file.write_text(json.dumps(key.jwk()))
        scene.cluster.change("issuer", "set", "app", "app", "--audience=hark", f"--keys-file={file}")
        scene.cluster.change("acl", "allow", "app:ann", "read,write", "private.*")
        revision = scene.cluster.nodes[0].get("/status")["revision"]
        until("all nodes know the issuer", lambda: all(it.get("/status")["revision"] >= revision for it in scene.cluster.nodes))
        return key

    return scene.world.once("key", create)
