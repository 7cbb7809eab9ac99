"""Tests the MQTT door of a Hark program from outside. See ../README.md."""

import argparse
import importlib
import shutil
import signal
import sys
import tempfile
import threading
import time
import traceback
from collections import Counter
from fnmatch import fnmatch
from functools import partial
from pathlib import Path

import processes
import waiting
from scene import SCENARIOS, Scene
from servers import Servers, Skipped
from world import in_background

# The modules that register scenarios, those with the longest first.
MODULES = (
    "sites states outages monitoring backups crashes scale wills sessions connecting delivery retained subscriptions sharing "
    "malformed ecosystem records rights imports logins tools costs ports proxies convergence"
)

# Each failure may take a whole deadline.
FAILURES_MAX = 10


def main() -> int:
    parser = argparse.ArgumentParser(prog="checker", description=__doc__)
    parser.add_argument("target", help="the hark program under test, or a running broker as mqtt://HOST:PORT")
    parser.add_argument("patterns", nargs="*", default=["*"], help="run only matching scenarios, as in 'conformance/*/5'")
    parser.add_argument("--slow", action="store_true", help="run the slow scenarios instead of the quick ones")
    parser.add_argument("--websocket", metavar="HOST:PORT", help="the WebSocket listener of the running broker")
    parser.add_argument("--deadline", type=int, default=waiting.DEADLINE, metavar="SECONDS", help="the timeout of each wait")
    parser.add_argument("--keep-going", action="store_true", help=f"continue after {FAILURES_MAX} failures")
    arguments = parser.parse_intermixed_args()
    waiting.DEADLINE = arguments.deadline

    for module in MODULES.split():
        importlib.import_module(module)
    names = [name for name, it in SCENARIOS.items() if it.slow == arguments.slow]
    names = [name for name in names if any(fnmatch(name, pattern) for pattern in arguments.patterns)]
    if not names:
        parser.error("no scenario matches")

    servers = Servers(arguments.target, arguments.websocket, Path(tempfile.mkdtemp(prefix="hark-mqtt-")))
    run = Run(servers)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        run.all(names, at_once=1 if arguments.slow else 16, keep_going=arguments.keep_going)
    finally:
        processes.kill_all()
    if run.failures:
        print_logs(servers.directory)
        # CI shows only the end of the output. The first failure comes last, because it may have caused the others.
        print(*reversed(run.failures), f"logs and data: {servers.directory}", sep="\n")
    else:
        shutil.rmtree(servers.directory)
    verdicts = Counter(run.verdicts) + Counter({"not started": len(names) - len(run.verdicts)})
    print(", ".join(f"{count} {verdict}" for verdict, count in verdicts.items()))
    return 1 if run.failures else 0


class Run:
    def __init__(self, servers: Servers) -> None:
        self.servers = servers
        self.verdicts: list[str] = []
        self.failures: list[str] = []

    def all(self, names: list[str], at_once: int, *, keep_going: bool) -> None:
        slots = threading.Semaphore(at_once)
        running = []
        for name in names:
            slots.acquire()
            if len(self.failures) >= FAILURES_MAX and not keep_going:
                break
            running.append(in_background(partial(self.one, name)))
            running[-1].add_done_callback(lambda _: slots.release())
        for future in running:
            future.result()

    def one(self, name: str) -> None:
        started, verdict = time.monotonic(), "ok"
        try:
            with Scene(self.servers, name, SCENARIOS[name].version) as scene:
                SCENARIOS[name].body(scene)
        except Skipped:
            verdict = "skipped"
        except Exception as error:  # noqa: BLE001 - the other scenarios continue
            verdict = "FAILED"
            self.failures.append(f"FAILED {name}: {cause(error)}")
        self.verdicts.append(verdict)
        print(f"{verdict:7} {name:80} {time.monotonic() - started:5.1f} s\n", end="", flush=True)


def cause(error: Exception) -> str:
    """Returns two lines: the error, and the frames in this directory, the innermost first."""
    frames = [(Path(it.filename), it.lineno) for it in reversed(traceback.extract_tb(error.__traceback__))]
    places = [f"{file.name}:{line}" for file, line in frames if file.parent == Path(__file__).parent]
    return f"{type(error).__name__}: {' '.join(str(error).split())}\n    at {', '.join(places[:-1])}"


def print_logs(directory: Path) -> None:
    for log in sorted(directory.glob("*.log")):
        if lines := log.read_text(errors="replace").splitlines()[-8:]:
            print(f"--- the end of {log.name}", *(line[:300] for line in lines), sep="\n")


sys.exit(main())
