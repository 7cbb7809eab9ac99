"""One tenant fills a budget for the state of topics from many topics of its own, and another can still add a little."""

from collections.abc import Callable
from functools import partial

from tests.harktest.waiting import Failure, expect

from .connection import Refused, http_request, new_producer, produce
from .flood import NDJSON, Check
from .node import LimitedNode
from .suite import add, scenario
from .tenants import add_users
from .users import User

# A step makes a user add this many objects to a topic.
Step = Callable[[User, str, int], None]

TOPICS = 20
PARTITIONS = 100
REQUESTS_MAX = 20_000


def hoarding(step: Step, sizes: list[int], refusal: str, node: LimitedNode) -> Check:
    """Large requests fill the budget, and smaller ones take the rest."""
    first, other = add_users(node)
    topics = [_new_topic(first) for _ in range(TOPICS)]
    for topic in topics:
        for size in sizes:
            _exhaust(partial(step, first, topic, size), refusal)
    check = partial(step, other, _new_topic(other), 3)
    check()
    return check


@scenario()
def queues(node: LimitedNode) -> Check:
    """Workers of many queues take messages, and never answer."""
    first, other = add_users(node)
    topic, count = _new_topic(first), 20_000
    _publish("", first, topic, count)
    taken = 0
    with first.http() as connection:
        for _ in range(TOPICS):
            name = first.new_name()
            connection.post("/admin/groups", name=name, kind="queue", topic=topic, config={"max_open": count})
            take = partial(connection.post, "/take", topic=topic, group=name, max=1000, lease_ms=3_600_000, timeout_ms=500)
            while records := take()["records"]:
                taken += len(records)
    expect(taken < TOPICS * count, True, "the budget is used up")

    def check() -> None:
        with other.http() as connection:
            records = connection.post("/take", topic=other.jobs, group=other.new_name())["records"]
        expect([it["message"] for it in records], ["a job"], "the other tenant's messages")

    check()
    return check


def _publish(fields: str, user: User, topic: str, count: int) -> None:
    name = user.new_name()
    lines = "".join(f'{{{fields.replace("#", f"{name}{it}")}"message":"x"}}\n' for it in range(count))
    with user.http() as connection:
        connection.http(http_request("POST", f"/topics/{topic}/records", lines.encode(), NDJSON, user.login))


def _produce(user: User, topic: str, count: int) -> None:
    with user.kafka() as connection:
        for _ in range(count):
            produce(connection, topic, PARTITIONS, new_producer(connection))


def _subscribe(user: User, _: str, count: int) -> None:
    with user.http() as connection:
        connection.post("/subscribe", topics=[user.new_name() for _ in range(count)])


def _new_topic(user: User) -> str:
    name = user.new_name()
    with user.http() as connection:
        connection.post("/admin/topics", name=name, partitions=PARTITIONS)
    return name


def _exhaust(request: Callable[[], None], refusal: str) -> None:
    for _ in range(REQUESTS_MAX):
        try:
            request()
        except Refused as error:
            if refusal not in str(error):
                raise
            return
    raise Failure("the node never refused")


add(hoarding, "ids", partial(_publish, '"id":"#",'), [5000, 1], "ids")
add(hoarding, "producers", _produce, [20], "Kafka error")
add(hoarding, "delayed", partial(_publish, '"delay_ms":86400000,'), [5000, 100, 1], "scheduled messages")
add(hoarding, "missing", _subscribe, [100, 1], "at most 1000 subscriptions")
