"""The servers that scenarios run against."""

import ssl
from pathlib import Path

import pytest

from tests.harktest.cluster import SingleNode
from tests.harktest.options import OPTIONS
from tests.harktest.ports import free_address
from tests.harktest.processes import run
from tests.harktest.world import World

# The user that has a client certificate.
CERTIFIED_USER = "certified"


class Servers(World):
    """The servers that scenarios share. Each starts when a scenario first needs it."""

    @property
    def program(self) -> Path:
        if OPTIONS.broker:
            pytest.skip("needs Hark")
        return super().program

    @property
    def address(self) -> str:
        return OPTIONS.broker or self.open.address

    @property
    def websocket_address(self) -> str:
        return OPTIONS.websocket or self.open.address

    @property
    def mqtt_only_address(self) -> str:
        """The address in `--mqtt`. The client port takes a first byte other than CONNECT's for another protocol."""
        return OPTIONS.broker or str(self.open.node.options[-1])

    @property
    def open(self) -> SingleNode:
        """A node with TLS and without users."""
        return self.once("open", lambda: self._start_with_tls("open", "--mqtt", free_address()))

    @property
    def secured(self) -> SingleNode:
        """A node on which each user may use the names below devices/USER."""

        def start() -> SingleNode:
            server = self._start_with_tls("secured", f"--tls-client-ca={self.authority}")
            server.node.use_admin_token()
            server.hark("user", "add", CERTIFIED_USER, "--no-password")
            server.hark("acl", "allow", "*", "read,write", "--mqtt", "devices/{user}/#")
            return server

        return self.once("secured", start)

    @property
    def authority(self) -> Path:
        def create() -> Path:
            run([self.program, "init", "--hosts=127.0.0.1", f"--users={CERTIFIED_USER}", "--dir", self.certificates])
            return self.certificates / "ca.crt"

        return self.once("authority", create)

    def tls(self, *, certified: bool = False) -> ssl.SSLContext:
        context = ssl.create_default_context(cafile=self.authority)
        if certified:
            files = self.authority.parent / f"client-{CERTIFIED_USER}"
            context.load_cert_chain(files / "client.crt", files / "client.key")
        return context

    def _start_with_tls(self, name: str, *options: str) -> SingleNode:
        files = self.authority.parent / "server-127.0.0.1"
        server = self.new_node(name)
        return server.start(f"--tls-cert={files}/server.crt", f"--tls-key={files}/server.key", *options)
