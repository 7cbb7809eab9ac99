"""Child processes."""

import os
import subprocess
import threading
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

from .options import OPTIONS
from .waiting import NotYet

# Without the developer's settings for Hark and proxies.
ENVIRONMENT = {
    name: value for name, value in os.environ.items() if not (name.startswith("HARK_") or name.lower().endswith("_proxy"))
}

Command = Sequence[str | Path]

# Clients must not starve the nodes, which would take each other for dead.
CLIENT_NICENESS = 7
NICE = ["nice", "-n", str(CLIENT_NICENESS)]

_children: list[subprocess.Popen[str]] = []
_children_lock = threading.Lock()


def start(command: Command, log: Path, *, piped: bool = False) -> subprocess.Popen[str]:
    """Starts a process that lives until the end of its suite at the latest. Its output is appended to the log, unless it is piped."""
    with _children_lock, log.open("a") as output:
        stdin, stdout = (subprocess.PIPE, subprocess.PIPE) if piped else (subprocess.DEVNULL, output.fileno())
        _children.append(subprocess.Popen(command, stdin=stdin, stdout=stdout, stderr=output, text=True, env=ENVIRONMENT))
        return _children[-1]


def lower_priority(process: subprocess.Popen[str]) -> None:
    """Gives a running process the priority of a client."""
    niceness = os.getpriority(os.PRIO_PROCESS, 0) + CLIENT_NICENESS
    # On Linux, each thread has its own priority.
    threads = [int(it.name) for it in Path(f"/proc/{process.pid}/task").glob("*")]
    for thread in threads or [process.pid]:
        with suppress(ProcessLookupError):
            os.setpriority(os.PRIO_PROCESS, thread, niceness)


def stop(process: subprocess.Popen[str]) -> None:
    process.terminate()
    process.wait(OPTIONS.deadline)


def kill(process: subprocess.Popen[str]) -> None:
    """Ends a process at once."""
    process.kill()
    process.wait()
    with _children_lock:
        if process in _children:
            _children.remove(process)


@contextmanager
def supervised() -> Iterator[None]:
    """Ends all processes afterwards. After an interrupt the lock stays taken, so that running scenarios start no more."""
    try:
        yield
    finally:
        _children_lock.acquire()
        for process in _children:
            _end(process)
        _children.clear()
    _children_lock.release()


def _end(process: subprocess.Popen[str]) -> None:
    if process.stdin:
        # A driver ends its own children when its input ends.
        with suppress(OSError, subprocess.TimeoutExpired):
            process.stdin.close()
            process.wait(10)
    process.kill()
    process.wait()


def run(command: Command, text: str = "") -> str:
    """Runs a command with this input, and returns its output."""
    result = subprocess.run(
        command, input=text, capture_output=True, text=True, timeout=OPTIONS.deadline, env=ENVIRONMENT, check=False
    )
    if result.returncode:
        words = " ".join(map(str, command))
        raise NotYet(f"{words} exited with {result.returncode}: {result.stdout[-1000:]}{result.stderr[-2000:]}")
    return result.stdout
