"""The resources that the scenarios of a suite share. Each is set up when a scenario first needs it."""

from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path
from typing import Any

from .cluster import Cluster, SingleNode
from .options import OPTIONS
from .processes import run
from .threads import complete
from .waiting import until

# The user of the shared cluster.
USER = "alice"
PASSWORD = "correct-horse"


class World:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.certificates = directory / "certificates"
        # Further options of the shared cluster.
        self.cluster_options: list[str] = []
        self._shared: dict[str, Future[Any]] = {}

    @property
    def program(self) -> Path:
        return OPTIONS.hark

    def once[T](self, name: str, create: Callable[[], T]) -> T:
        """Returns the resource of this name. The first caller creates it, and the others wait."""
        own: Future[T] = Future()
        future: Future[T] = self._shared.setdefault(name, own)
        if future is own:
            complete(own, create)
        return future.result()

    def new_cluster(self, name: str) -> Cluster:
        return Cluster(self.program, self.directory, name)

    def new_node(self, name: str) -> SingleNode:
        return SingleNode(self.program, self.directory, name)

    @property
    def cluster(self) -> Cluster:
        """The shared cluster, whose leaders never change. Topics named `private.*` need a login, and everything else is open."""
        return self.once("cluster", self._start_cluster)

    def _start_cluster(self) -> Cluster:
        run([self.program, "init", "--hosts=node.example", f"--users={USER}", "--dir", self.certificates])
        server = self.certificates / "server-node.example"
        tls = [f"--tls-cert={server}/server.crt", f"--tls-key={server}/server.key", f"--tls-client-ca={server}/ca.crt"]
        cluster = self.new_cluster("shared").start(*tls, "--failure-timeout=10s", *self.cluster_options)
        for node in cluster.nodes:
            node.use_admin_token()

        cluster.hark("user", "add", USER, "--password-file=-", text=PASSWORD)
        cluster.hark("acl", "allow", USER, "read,write", "private.*", "--group=*")
        cluster.hark("acl", "deny", "anonymous", "all", "private.*")
        cluster.hark("acl", "allow", "anonymous", "all", "*", "--group=*", "--transactional-id=*", "--cluster")

        revision = cluster.nodes[0].get("/status")["revision"]
        until("all nodes know the rules", lambda: all(node.get("/status")["revision"] >= revision for node in cluster.nodes))
        return cluster
