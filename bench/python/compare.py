"""Starts both servers, and runs each load with Hark's client and its peer in turn. Takes the two programs, and any loads."""

import os
import socket
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

ROUNDS = 5
# Each load's name in `loads.py`, and its description.
LOADS = {
    "publish": "async `publish` ÷ nats-py with JetStream, one at a time",
    "publish_50": "the same, 50 at once",
    "work": "`work` ÷ nats-py pulling one",
    "produce": "`producer` ÷ confluent-kafka",
    "produce_keyed": "the same, with 1,000 keys and 4 partitions",
    "consume": "`consume` ÷ confluent-kafka",
}


def main(hark: str, nats: str, *loads: str) -> None:
    with tempfile.TemporaryDirectory() as directory, servers(hark, nats, directory):
        print("| the client's processor time, 100 B | ratio | range | Hark, µs | peer, µs |\n|---|--:|--:|--:|--:|")
        for load in loads or LOADS:
            rounds = [(measure(f"hark_{load}"), measure(f"peer_{load}")) for _ in range(ROUNDS)]
            ratios = sorted(own / peer for own, peer in rounds)
            own, peer = (statistics.median(it) for it in zip(*rounds, strict=True))
            spread = f"{ratios[0]:.1f} to {ratios[-1]:.1f}"
            print(f"| {LOADS[load]} | {statistics.median(ratios):.1f} | {spread} | {own:.1f} | {peer:.1f} |", flush=True)


def measure(function: str) -> float:
    """Returns the microseconds for each message, in a new process."""
    return float(subprocess.check_output([sys.executable, Path(__file__).with_name("loads.py"), function]))


@contextmanager
def servers(hark: str, nats: str, directory: str) -> Iterator[None]:
    with ExitStack() as stack:
        ports = [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(5)]
    http, kafka, mqtt, peers, stream = (f"127.0.0.1:{it}" for it in ports)
    os.environ |= {"HARK_SERVER": http, "KAFKA_SERVER": kafka, "NATS_SERVER": stream}

    commands = [
        [hark, "serve", "--data", f"{directory}/hark", "--http", http, "--kafka", kafka, "--mqtt", mqtt, "--peer-address", peers],
        [nats, "--jetstream", "--store_dir", directory, "--addr", "127.0.0.1", "--port", str(ports[-1])],
    ]
    with ExitStack() as stack:
        for command in commands:
            server = stack.enter_context(subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
            stack.callback(server.terminate)
        subprocess.run([hark, "ready", "--timeout", "60s"], check=True, stdout=subprocess.DEVNULL)
        yield


main(*sys.argv[1:])
