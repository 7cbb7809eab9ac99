"""The resources that scenarios share. Each is set up when a scenario first needs it."""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path
from typing import Any, TypeVar

from clients import CLIENTS, Driver, Job
from cluster import Cluster
from processes import run
from waiting import until

T = TypeVar("T")

USER, PASSWORD = "alice", "correct-horse"


class World:
    def __init__(self, program: Path, directory: Path) -> None:
        self.program = program
        self.directory = directory
        self.certificates = directory / "certificates"
        self._shared: dict[str, Future[Any]] = {}

    def once(self, name: str, create: Callable[[], T]) -> T:
        """Returns the resource of this name. The first caller creates it, and the others wait."""
        own: Future[T] = Future()
        future: Future[T] = self._shared.setdefault(name, own)
        if future is own:
            complete(own, create)
        return future.result()

    def driver(self, client: str) -> Driver:
        return self.once(client, lambda: Driver(next(it for it in CLIENTS if it.name == client), self.directory))

    def start(self, client: str, command: str, topic: str, **options: object) -> Job:
        """Starts a command against the shared cluster."""
        return self.driver(client).start(command, self.cluster.servers, topic, **options)

    def new_cluster(self, name: str) -> Cluster:
        return Cluster(self.program, self.directory, name)

    @property
    def cluster(self) -> Cluster:
        """The shared cluster, whose leaders never change. Topics named `private.*` need a login, and everything else is open."""
        return self.once("cluster", self._start_cluster)

    def _start_cluster(self) -> Cluster:
        run([self.program, "init", "--hosts=node.example", f"--users={USER}", "--dir", self.certificates])
        server = self.certificates / "server-node.example"
        tls = [f"--tls-cert={server}/server.crt", f"--tls-key={server}/server.key", f"--tls-client-ca={server}/ca.crt"]
        cluster = self.new_cluster("shared").start(*tls, "--failure-timeout=10s")
        for node in cluster.nodes:
            node.token = (node.data / "admin.token").read_text().strip()
        cluster.hark("user", "add", USER, "--password-file=-", text=PASSWORD)
        cluster.hark("acl", "allow", USER, "read,write", "private.*", "--group=*")
        cluster.hark("acl", "deny", "anonymous", "all", "private.*")
        cluster.hark("acl", "allow", "anonymous", "all", "*", "--group=*", "--transactional-id=*", "--cluster")
        revision = cluster.nodes[0].get("/status")["revision"]
        until("all nodes know the rules", lambda: all(node.get("/status")["revision"] >= revision for node in cluster.nodes))
        return cluster


def in_background(action: Callable[[], T]) -> Future[T]:
    """Runs the action in a thread that does not delay the end of the program."""
    future: Future[T] = Future()
    threading.Thread(target=complete, args=[future, action], daemon=True).start()
    return future


def complete(future: Future[T], action: Callable[[], T]) -> None:
    try:
        future.set_result(action())
    except Exception as error:  # noqa: BLE001 - raised again by future.result()
        future.set_exception(error)
