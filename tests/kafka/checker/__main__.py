"""Runs real Kafka clients against clusters of a Hark program. See ../README.md."""

import argparse
import shutil
import signal
import sys
import tempfile
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable
from concurrent.futures import Future
from fnmatch import fnmatch
from functools import partial
from pathlib import Path

import apache
import consumer_protocol
import each_client
import exactly_once
import faults
import manual
import one_model
import processes
import programs
import share_groups
import transactions
import transfers
from clients import CLIENTS
from world import World, in_background

# Each failure may take a whole deadline.
FAILURES_MAX = 5

# The scenarios that `--sample` runs with only some clients. Each client still logs in, writes and reads with every codec,
# joins a group and uses transactions.
SAMPLED = ("cooperative", "static", "resume", "history", "seek", "unknown-offsets", "admin")

Scenarios = dict[str, Callable[[World], None]]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the hark program under test")
    parser.add_argument("patterns", nargs="*", default=["*"], help="run only matching scenarios, as in 'java/*' or '*/codecs'")
    parser.add_argument("--slow", action="store_true", help="run the slow scenarios instead of the quick ones")
    parser.add_argument("--sample", action="store_true", help="run the less common scenarios with only some clients")
    parser.add_argument("--upgrade-from", type=Path, metavar="PROGRAM", help="add a rolling upgrade from this older hark")
    parser.add_argument("--transfer-seconds", type=int, default=600, metavar="N", help="the duration of faults/transfers")
    arguments = parser.parse_intermixed_args()

    scenarios = slow_scenarios(arguments.transfer_seconds) if arguments.slow else quick_scenarios()
    if arguments.sample:
        scenarios = sample(scenarios)
    if arguments.upgrade_from:
        scenarios["faults/upgrade"] = partial(faults.upgrade, older=arguments.upgrade_from.resolve())
    scenarios = {name: it for name, it in scenarios.items() if any(fnmatch(name, pattern) for pattern in arguments.patterns)}
    if not scenarios:
        parser.error("no scenario matches")

    world = World(arguments.program.resolve(), Path(tempfile.mkdtemp(prefix="hark-kafka-")))
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        failed = run_all(world, scenarios, at_once=2 if arguments.slow else 10)
    finally:
        processes.kill_all()
    if failed:
        print_logs(world.directory)
        print(f"{len(failed)} of {len(scenarios)} scenarios failed: {' '.join(failed)}\nlogs and data: {world.directory}")
        # CI shows only the end of the output. The first failure comes last, because it may have caused the others.
        for name, error in reversed(failed.items()):
            print(f"FAILED {name}: {cause(error)}")
        return 1
    shutil.rmtree(world.directory)
    print(f"{len(scenarios)} scenarios passed")
    return 0


def quick_scenarios() -> Scenarios:
    """Returns the scenarios of every test run, the longest first."""
    scenarios: Scenarios = {"faults/kill-pause-restart": faults.kill_pause_restart}
    scenarios["manual/exactly-once-loop"] = manual.exactly_once_loop
    for scenario in one_model.changes, one_model.mixed_group, one_model.kcat_and_curl, one_model.refusals:
        scenarios[f"hark/{name_of(scenario)}"] = scenario
    for scenario in share_groups.with_http_worker, share_groups.stored_batches, share_groups.through_changes:
        scenarios[f"share/{name_of(scenario)}"] = scenario
    for name in share_groups.CLIENTS:
        scenarios[f"{name}/share"] = partial(share_groups.acknowledgements, client=name)
    scenarios["consumer-protocol/migration"] = consumer_protocol.migration
    scenarios["consumer-protocol/exactly-once"] = consumer_protocol.exactly_once
    for client in (it for it in CLIENTS if it.reconciles):
        for use in consumer_protocol.changes, consumer_protocol.static, consumer_protocol.pattern:
            scenarios[f"consumer-protocol/{client.name}/{name_of(use)}"] = partial(use, client=client.name)
    for client in CLIENTS:
        for membership in client.memberships:
            group = each_client.static if membership == "static" else partial(each_client.rebalance, assignor=membership)
            scenarios[f"{client.name}/{membership}"] = partial(group, client=client.name)
        scenarios[f"{client.name}/transactions"] = partial(transactions.commit_abort_fence, client=client.name)
    scenarios["kcat/transactional-input"] = transactions.kcat_input
    checks = [each_client.login, each_client.codecs, each_client.resume, each_client.history, each_client.seek]
    for check in *checks, each_client.unknown_offsets, each_client.admin:
        for client in CLIENTS:
            scenarios[f"{client.name}/{name_of(check)}"] = partial(check, client=client.name)
    del scenarios["kcat/admin"]
    return scenarios


def sample(scenarios: Scenarios) -> Scenarios:
    """Keeps each scenario of SAMPLED for Java and two other clients, which take turns."""
    others = deque(it.name for it in CLIENTS if it.name != "java")
    omitted: list[str] = []
    for scenario in SAMPLED:
        omitted += [name for client in others if (name := f"{client}/{scenario}") in scenarios][2:]
        others.rotate(-2)
    return {name: it for name, it in scenarios.items() if name not in omitted}


def slow_scenarios(transfer_seconds: int) -> Scenarios:
    tools = [apache.topics_and_configs, apache.console_and_groups, apache.users_and_acls, apache.transactions]
    scenarios: Scenarios = {"faults/transfers": partial(transfers.transfers, seconds=transfer_seconds)}
    scenarios["faults/partition"] = faults.partition
    for scenario in share_groups.tools, share_groups.restored, share_groups.kills, share_groups.partition:
        scenarios[f"share/{name_of(scenario)}"] = scenario
    scenarios |= {
        f"exactly-once/{name_of(it)}": it for it in (exactly_once.flink, exactly_once.streams, exactly_once.quix_streams)
    }
    scenarios |= {f"programs/{name_of(it)}": it for it in (programs.spark, programs.debezium, programs.quix_streams)}
    return scenarios | {f"apache/{name_of(it)}": it for it in (apache.mirror_maker, apache.connect, apache.streams, *tools)}


def name_of(function: Callable[..., None]) -> str:
    return function.__name__.replace("_", "-")


def run_all(world: World, scenarios: Scenarios, at_once: int) -> dict[str, Exception]:
    """Returns the errors of the scenarios that failed, in the order of their failures."""
    slots = threading.Semaphore(at_once)
    failed: dict[str, Exception] = {}

    def run_one(name: str) -> None:
        started = time.monotonic()
        try:
            scenarios[name](world)
            verdict, details = "ok", ""
        except Exception as error:  # noqa: BLE001 - the other scenarios continue
            failed[name] = error
            verdict, details = "FAILED", traceback.format_exc()
        print(f"{verdict:6} {name:32} {time.monotonic() - started:5.1f} s\n{details}", end="", flush=True)
        slots.release()

    running: list[Future[None]] = []
    for name in scenarios:
        slots.acquire()
        if len(failed) >= FAILURES_MAX:
            print(f"{len(scenarios) - len(running)} scenarios were not started")
            break
        running.append(in_background(partial(run_one, name)))
    for future in running:
        future.result()
    return failed


def cause(error: Exception) -> str:
    """Returns two lines: the error, and the checker's last frames, the innermost first."""
    frames = [(Path(it.filename), it) for it in reversed(traceback.extract_tb(error.__traceback__))]
    places = [f"{file.name}:{it.lineno} ({it.name})" for file, it in frames if file.parent == Path(__file__).parent]
    return f"{type(error).__name__}: {' '.join(str(error).split())}\n    at {', '.join(places[:6])}"


def print_logs(directory: Path) -> None:
    for log in sorted(directory.glob("*.log")):
        if lines := log.read_text(errors="replace").splitlines()[-15:]:
            print(f"--- the end of {log.name}", *(line[:300] for line in lines), sep="\n")


sys.exit(main())
