"""Floods each collection of a node with 512 MiB to ten times its bound, beside a light client, and restarts the node."""

import argparse
import resource
import shutil
import signal
import sys
import tempfile
import time
from fnmatch import fnmatch
from pathlib import Path

import devices
import groups
import hoarding
import lists
import outsiders
import processes
import tenants
import topics
from flood import Case, expect_between
from node import MIB, QUICK_S, LightClient, Node, memory_limit
from waiting import Failure, eventually

CASES = lists.CASES | groups.CASES | topics.CASES | outsiders.CASES | devices.CASES | tenants.CASES | hoarding.CASES


def main() -> int:
    parser = argparse.ArgumentParser(prog="tests/memory/run", description=__doc__, epilog=f"cases: {', '.join(CASES)}")
    parser.add_argument("program", type=Path, help="a release build of hark")
    parser.add_argument("patterns", nargs="*", default=["*"], metavar="case", help="run only matching cases, as in 'list-*'")
    arguments = parser.parse_args()
    for pattern in arguments.patterns:
        if not any(fnmatch(name, pattern) for name in CASES):
            parser.error(f"no case matches {pattern}")
    names = [name for name in CASES if any(fnmatch(name, pattern) for pattern in arguments.patterns)]

    signal.signal(signal.SIGTERM, signal.default_int_handler)
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    failed = [name for name in names if not passes(arguments.program.resolve(), name)]
    print(f"{len(failed)} of {len(names)} cases failed", *failed)
    return bool(failed)


def passes(program: Path, name: str) -> bool:
    directory, started = Path(tempfile.mkdtemp(prefix="hark-memory-")), time.monotonic()
    with memory_limit() as limit:
        node = Node(program, directory, limit, outsiders.OPTIONS.get(name, []))
        light = LightClient(node)
        try:
            failure = run(CASES[name], node, light)
        finally:
            node.kill()
            for other in node.companions:
                processes.kill(other)
    figures = f"{time.monotonic() - started:3.0f} s, peak {node.peak_bytes // MIB:3} MiB, light client {light.slowest_s:.1f} s"
    print(f"{'FAILED' if failure else 'ok':6} {name:18} {figures}", flush=True)
    if failure:
        print(f"       {failure}\n       log and data: {directory}", flush=True)
    else:
        shutil.rmtree(directory)
    return not failure


def run(case: Case, node: Node, light: LightClient) -> str | None:
    """Returns the failure, if any."""
    phase = "start"
    try:
        node.start()
        phase = "flood"
        with light.running():
            check = case(node)
        node.check_alive()
        node.kill()
        phase = "restart"
        node.start()
        # The node is ready before its coordinators have loaded their groups.
        eventually(check)
        light.check_after_restart()
        phase = "flood"
        expect_between(round(light.slowest_s, 1), 0, QUICK_S, "seconds for the light client's slowest publish and read")
    except (OSError, Failure) as error:
        # A dying node closes its connections before it has an exit status.
        time.sleep(1)
        status = node.process.poll()
        return f"{phase}: {error}" if status is None else f"{phase}: the node died with status {status} ({error})"
    return None


sys.exit(main())
