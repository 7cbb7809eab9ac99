"""A scenario's own node, which has an administrator."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

from cluster import request
from issuers import Key, Provider
from servers import SingleNode
from waiting import Failure, NotYet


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
        read_admin_token(server)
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


def read_admin_token(server: SingleNode) -> None:
    server.node.token = (server.node.data / "admin.token").read_text().strip()


def restart(server: SingleNode) -> None:
    server.kill()
    server.restart()
    read_admin_token(server)


def expect_refusal(action: Callable[[], object], *words: str) -> None:
    try:
        action()
    except Failure as refusal:
        if not all(word in str(refusal) for word in words):
            raise NotYet(f"expected a refusal with {words}, got: {refusal}") from None
    else:
        raise NotYet(f"expected a refusal with {words}, but it succeeded")


SCENARIOS: dict[str, Callable[[Scene], None]] = {}


def scenario(body: Callable[[Scene], None]) -> Callable[[Scene], None]:
    SCENARIOS[f"{body.__module__}/{body.__name__}"] = body
    return body
