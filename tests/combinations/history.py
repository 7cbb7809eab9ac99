"""Histories of operations: how they are drawn from a seed, written down, and shrunk."""

import random
from collections.abc import Callable
from typing import NamedTuple

WRITERS = ["http", "ndjson", "grpc", "cli", "kafka", "mqtt", "exact_mqtt"]
SUBSCRIBERS = ["mqtt", "exact_mqtt", "shared_mqtt"]
READERS = ["poll", "group", "queue", "grpc", "cli", "kafka", "share", "exact_group", "exact_queue", *SUBSCRIBERS]
NODES = ["0", "1", "2"]
COUNTS = ["1", "3", "8"]
PARTITIONS = ["1", "2", "3", "5"]

Operations = dict[str, tuple[int, list[list[str]]]]

# The weight of each operation, and the choices for each of its arguments. `Run` has a method of each name.
DEFAULT_OPERATIONS: Operations = {
    "publish": (26, [WRITERS, NODES, COUNTS]),
    "publish_id": (3, [NODES]),
    "repeat_id": (3, []),
    "delay": (3, [NODES]),
    "retain": (5, [NODES]),
    "transact": (5, [["http", "grpc"], NODES, COUNTS]),
    "kafka_transaction": (6, [["commit", "abort"], COUNTS]),
    "open_transaction": (3, [COUNTS]),
    "end_transaction": (4, [["commit", "abort", "fence", "operator"]]),
    "read": (22, [READERS, NODES]),
    "check": (10, [NODES]),
    "to_gossip": (7, [NODES]),
    "to_leader": (7, [NODES, ["same", "same", *PARTITIONS]]),
    "repartition": (3, [NODES, PARTITIONS]),
    "add_partitions": (2, [["1", "2"]]),
    "delete_records": (2, [NODES]),
    "expire": (1, []),
    "compact": (1, []),
    "retention_policy": (4, [NODES, ["consumed", "consumed", "limits"]]),
    "consume": (3, []),
    "recreate": (1, [["leader", "gossip"]]),
    "restore": (3, []),
    "store_sessions": (2, [NODES, ["leader", "gossip"]]),
    "restart": (3, [NODES, ["clean", "kill"]]),
    "stop": (3, [NODES]),
    "isolate": (3, [NODES]),
    "heal": (2, []),
    "edge_publish": (3, [["http", "ndjson", "grpc", "mqtt"], COUNTS]),
    "edge_away": (5, [["http", "grpc", "mqtt", "mqtt"], COUNTS, ["running", "restart"]]),
    "edge_stop": (2, []),
}
# Most of these wait for a timeout, so the default run has only the quick forms in TOUR.
OPERATIONS: Operations = DEFAULT_OPERATIONS | {
    "publish_dated": (14, [NODES, ["0", "0", "1"], ["10", "20", "30", "40"]]),
    "retry": (6, [["sequence", "id"], NODES, NODES, ["healthy", "paused"]]),
    "repeat_id_at": (3, [NODES]),
    "read_alone": (4, [["group", "queue"], NODES]),
    "replace_disk": (2, [NODES]),
    "fill_disk": (2, [NODES]),
    "will": (3, [NODES, ["drop", "disconnect", "kill", "pause"]]),
    "clean_start": (3, [NODES, ["none", "stop", "isolate"]]),
}

# The default run begins with this history, because few seeds combine its features. The queue reads last, so the topic must keep
# everything for it through a restore, and the edge node must serve all that alone. The end of every history runs `consume`.
TOUR = (
    "read share 0; read queue 1; publish kafka 0 8; retain 0; repartition 1 3; retention_policy 0 consumed; read share 1; to_gossip 2; "
    "retry sequence 0 1 healthy; will 1 drop; clean_start 2 none; "
    "edge_publish grpc 3; restore; check 0; read share 2; edge_away mqtt 3 running; edge_stop"
)


class Step(NamedTuple):
    operation: str
    arguments: tuple[str, ...]


History = list[Step]


def draw(seed: int, length: int, operations: Operations) -> History:
    choose = random.Random(seed)
    # Each history leaves out some operations, so that the others meet more often (swarm testing).
    names = [name for name in operations if name == "publish" or choose.random() < 0.75]
    drawn = choose.choices(names, [OPERATIONS[name][0] for name in names], k=length)
    first = Step("recreate", (choose.choice(["leader", "gossip"]),))
    # An MQTT session gets only later messages, so most begin at once.
    subscriptions = [Step("read", (name, choose.choice(NODES))) for name in SUBSCRIBERS if choose.random() < 0.6]
    return [first, *subscriptions, *(Step(name, tuple(map(choose.choice, OPERATIONS[name][1]))) for name in drawn)]


def text_of(history: History) -> str:
    return "; ".join(" ".join([step.operation, *step.arguments]) for step in history)


def parse(text: str) -> History:
    steps = [Step(name, tuple(arguments)) for name, *arguments in map(str.split, text.split(";"))]
    for step in steps:
        if step.operation not in OPERATIONS or len(step.arguments) != len(OPERATIONS[step.operation][1]):
            raise ValueError(f"no such operation: {text_of([step])}")
    return steps


def shrink(history: History, fails: Callable[[History], bool]) -> History:
    """Removes ever smaller runs of steps for as long as the history still fails."""
    size = len(history) // 2
    while size:
        start = 0
        while start < len(history):
            shorter = history[:start] + history[start + size :]
            if fails(shorter):
                history = shorter
            else:
                start += size
        size //= 2
    return history
