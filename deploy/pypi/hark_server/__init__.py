"""Starts temporary Hark nodes for an application's tests."""

import json
import os
import select
import subprocess
import tempfile
import weakref
from contextlib import suppress
from importlib import metadata
from pathlib import Path
from typing import Self

__all__ = ["Node", "StartError", "program"]

_SUPERVISOR = Path(__file__).with_name("temporary-node")


class StartError(Exception):
    """The node has exited or timed out before it was ready. The text includes its messages."""


class Node:
    """An empty node on free ports. It ends with `stop`, with its `with` block, or with this process."""

    url: str
    """The URL for HTTP and gRPC clients, as in `http://127.0.0.1:40123`."""
    kafka: str
    """The `host:port` for Kafka clients."""
    mqtt: str
    """The `host:port` for MQTT clients."""

    def __init__(self, *options: str | os.PathLike[str], timeout: float = 30) -> None:
        """Starts the node with these options of `hark serve`, and waits up to `timeout` seconds until it is ready."""
        # A pipe would block the node once it is full. The file outlives the node, so that its messages can still be read.
        self._errors, name = tempfile.mkstemp(prefix="hark-test-")
        os.unlink(name)
        weakref.finalize(self, os.close, self._errors)

        # In its own session, the supervisor survives a signal to this process group, and can clean up.
        self._supervisor = subprocess.Popen(
            ["/bin/sh", _SUPERVISOR, program(), *options],
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self._errors,
            start_new_session=True,
        )
        assert self._supervisor.stdin
        self._stop_pipe = self._supervisor.stdin
        # A forked process must neither stop the node nor keep it alive.
        os.register_at_fork(after_in_child=self._stop_pipe.close)

        try:
            banner = self._read_banner(timeout)
        except BaseException:
            self.stop()
            raise

        self.url = banner["http"]
        self.kafka = banner["kafka"]
        self.mqtt = banner["mqtt"]

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def messages(self) -> str:
        """Returns the node's log so far, by default only warnings and errors. This also works after `stop`."""
        # The node shares the file's position, so a read must not move it.
        return os.pread(self._errors, os.fstat(self._errors).st_size, 0).decode(errors="replace")

    def stop(self) -> None:
        """Ends the node and deletes its data. Further calls do nothing, and neither do calls in a forked process."""
        if not self._stop_pipe.closed:
            # Closing the pipe would not do, because a process that C code has forked may have a copy of it.
            self._supervisor.communicate(b"\n")

    def _read_banner(self, timeout: float) -> dict[str, str]:
        output = self._supervisor.stdout
        assert output

        # Unlike `select.select`, this also works in a process with over 1,024 open files.
        poll = select.poll()
        poll.register(output, select.POLLIN)
        if not poll.poll(timeout * 1000):
            problem = f"was not ready after {timeout} s"
        else:
            with suppress(json.JSONDecodeError):
                return dict(json.loads(output.readline()))
            problem = "did not start"

        raise StartError(f"the Hark node {problem}\n{self.messages()}".strip())


def program() -> Path:
    """Returns the path of the `hark` program of this package."""
    installed = [Path(it.locate()) for it in metadata.files("hark-server") or [] if it.name == "hark"]
    # `pip install --target` records a wrong path, at which another installation may have its program.
    candidates = [Path(__file__).parents[1] / "bin/hark", *installed]
    for path in candidates:
        if path.is_file():
            return path.resolve()
    raise StartError("the program of hark-server is missing; install the package again")
