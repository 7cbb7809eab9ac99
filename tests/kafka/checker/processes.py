"""Child processes and their ports."""

import fcntl
import itertools
import os
import socket
import subprocess
import tempfile
import threading
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path

from waiting import DEADLINE, Failure, NotYet

ROOT = Path(__file__).resolve().parents[3]
INSTALLED = ROOT / "target/kafka"

# Without the developer's settings for Hark and proxies.
ENVIRONMENT = {
    name: value for name, value in os.environ.items() if not (name.startswith("HARK_") or name.lower().endswith("_proxy"))
}

Command = Sequence[str | Path]

# Clients must not starve the nodes, which would take each other for dead.
NICE = ["nice", "-n", "7"]

_children: list["subprocess.Popen[str]"] = []
_children_lock = threading.Lock()
_ports_lock = threading.Lock()


def start(command: Command, log: Path, *, piped: bool = False) -> "subprocess.Popen[str]":
    """Starts a process that lives until `kill_all` at the latest. Its output is appended to the log, unless it is piped."""
    with _children_lock, log.open("a") as output:
        stdin, stdout = (subprocess.PIPE, subprocess.PIPE) if piped else (subprocess.DEVNULL, output.fileno())
        _children.append(subprocess.Popen(command, stdin=stdin, stdout=stdout, stderr=output, text=True, env=ENVIRONMENT))
        return _children[-1]


def stop(process: "subprocess.Popen[str]") -> None:
    process.terminate()
    process.wait(DEADLINE)


def kill(process: "subprocess.Popen[str]") -> None:
    """Ends a process at once."""
    process.kill()
    process.wait()
    with _children_lock:
        if process in _children:
            _children.remove(process)


def kill_all() -> None:
    """Ends all processes. The lock stays taken, so that a scenario that is still running starts no more."""
    _children_lock.acquire()
    for process in _children:
        if process.stdin:
            # A driver ends its own children when its input ends.
            with suppress(OSError, subprocess.TimeoutExpired):
                process.stdin.close()
                process.wait(10)
        process.kill()
        process.wait()


def run(command: Command, text: str = "") -> str:
    """Runs a command with this input, and returns its output."""
    result = subprocess.run(command, input=text, capture_output=True, text=True, timeout=DEADLINE, env=ENVIRONMENT, check=False)
    if result.returncode:
        words = " ".join(map(str, command))
        raise NotYet(f"{words} exited with {result.returncode}: {result.stdout[-1000:]}{result.stderr[-2000:]}")
    return result.stdout


def java(libraries: str, *arguments: str | Path) -> Command:
    """Returns a command for a JVM that starts quickly, with the jars and classes in one directory of the installation."""
    classes = os.pathsep.join([str(INSTALLED / libraries), str(INSTALLED / libraries / "*")])
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx1g", "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
    return ["java", *options, "-Dorg.slf4j.simpleLogger.showDateTime=true", "-cp", classes, *arguments]


def free_address() -> str:
    """Returns a loopback address that no other test uses, even while its process is down."""
    with _ports_lock:
        return f"127.0.0.1:{next(_ports)}"


def _free_ports() -> Iterator[int]:
    """Locks a block of ports, in the same way as crates/testing/test-support/src/port.rs."""
    for block in range(20):
        with (Path(tempfile.gettempdir()) / f"hark-test-ports-{block}").open("a") as lock, suppress(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            yield from filter(_is_free, itertools.islice(itertools.count(20_000 + 600 * block), 600))
    raise Failure("no block of ports is free")


def _is_free(port: int) -> bool:
    with socket.socket() as tcp, socket.socket(type=socket.SOCK_DGRAM) as udp, suppress(OSError):
        tcp.bind(("127.0.0.1", port))
        udp.bind(("127.0.0.1", port))
        return True
    return False


_ports = _free_ports()
