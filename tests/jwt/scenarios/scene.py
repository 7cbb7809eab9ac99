"""The suite of logins with tokens, and a scenario's own node, which has an administrator."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

from tests.harktest.cluster import SingleNode
from tests.harktest.http import request
from tests.harktest.issuers import Key, Provider
from tests.harktest.suite import Suite
from tests.harktest.waiting import Failure, NotYet
from tests.harktest.world import World

SUITE = Suite("jwt", World, at_once=8, longest_first=["kafka_clients", "doors"])

Body = Callable[["Scene"], None]


def scenario(*, slow: bool = False) -> Callable[[Body], Body]:
    def declare(body: Body) -> Body:
        def run(world: World) -> None:
            directory = world.directory / body.__name__
            directory.mkdir()
            body(Scene(world.program, directory))

        SUITE.add(body, run, marks=["slow"] if slow else [])
        return body

    return declare


class Scene:
    def __init__(self, program: Path, directory: Path) -> None:
        self.program = program
        self.directory = directory
        self.server = self.start_node("node")
        self.address = self.server.address
        self.hark = self.server.hark
        self.hark("user", "add", "ann", "--admin", "--no-password")

    def start_node(self, name: str, *options: str) -> SingleNode:
        server = SingleNode(self.program, self.directory, name).start(*options)
        server.node.use_admin_token()
        return server

    def trust_keys(self, text: str) -> None:
        """Sets the issuer `app`, whose role `writers` may use all topics and groups."""
        file = self.directory / "keys"
        file.write_text(text)
        self.hark("issuer", "set", "app", "app", "--audience=hark", f"--keys-file={file}")
        self.hark("acl", "allow", "role:app:writers", "read,write", "*", "--group=*")

    def trusted_key(self) -> Key:
        key = Key("P-256")
        self.trust_keys(json.dumps(key.jwk()))
        return key

    def trusted_provider(self, key: Key, seconds: int = 3600) -> Provider:
        """Starts the issuer `corp`, whose role `writers` may use all topics and groups."""
        provider = Provider(self.directory, seconds)
        provider.start(key)
        self.hark("issuer", "set", "corp", provider.url, "--audience=hark")
        self.hark("acl", "allow", "role:corp:writers", "read,write", "*", "--group=*")
        return provider

    def whoami(self, token: str, address: str | None = None) -> Any:
        return json.loads(request(address or self.address, "/whoami", token=token))

    def publish(self, token: str, topic: str) -> None:
        request(self.address, "/publish", {"topic": topic, "message": "m"}, token=token)


def restart(server: SingleNode) -> None:
    server.kill()
    server.restart()
    server.node.use_admin_token()


def expect_refusal(action: Callable[[], object], *words: str) -> None:
    try:
        action()
    except Failure as refusal:
        if not all(word in str(refusal) for word in words):
            raise NotYet(f"expected a refusal with {words}, got: {refusal}") from None
    else:
        raise NotYet(f"expected a refusal with {words}, but it succeeded")
