"""The suite of the Kafka clients, and the decorator that declares its scenarios."""

from collections.abc import Callable, Iterable
from functools import partial

from tests.harktest.kafka_drivers import CLIENTS, Driver, Job
from tests.harktest.suite import Suite
from tests.harktest.world import World

ALL_CLIENTS = [it.name for it in CLIENTS]


class KafkaWorld(World):
    """Adds one driver process for each client."""

    def driver(self, client: str) -> Driver:
        return self.once(client, lambda: Driver(next(it for it in CLIENTS if it.name == client), self.directory))

    def start(self, client: str, command: str, topic: str, **options: object) -> Job:
        """Starts a command against the shared cluster."""
        return self.driver(client).start(command, self.cluster.servers, topic, **options)


SUITE = Suite(
    "kafka",
    KafkaWorld,
    at_once=10,
    slow_at_once=2,
    longest_first=["transfers", "faults", "manual", "one_model", "share_groups", "consumer_protocol", "groups", "transactions"],
)


def scenario[F: Callable[..., None]](*, slow: bool = False) -> Callable[[F], F]:
    """Declares a function that takes a `KafkaWorld`."""

    def declare(function: F) -> F:
        SUITE.add(function, function, marks=["slow"] if slow else [])
        return function

    return declare


def for_each[F: Callable[..., None]](
    clients: Iterable[str], *, usually: Iterable[str] = ALL_CLIENTS, **arguments: str
) -> Callable[[F], F]:
    """Declares a function that takes a `KafkaWorld`, a `client` and these arguments.

    The clients that are not in `usually` run it only in a thorough run.
    """

    def declare(function: F) -> F:
        for client in clients:
            marks = [] if client in usually else ["thorough"]
            SUITE.add(function, partial(function, client=client, **arguments), client, *arguments.values(), marks=marks)
        return function

    return declare


def clients_with(membership: str) -> list[str]:
    return [it.name for it in CLIENTS if membership in it.memberships]
