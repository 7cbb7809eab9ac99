"""The OpenID Connect clients of librdkafka and Java, which get their tokens from the provider themselves."""

import time
from collections.abc import Callable
from functools import partial

from tests.harktest.issuers import Key, Provider
from tests.harktest.kafka_drivers import CLIENTS, Driver, Job, Message, wait_for_values
from tests.harktest.threads import in_background

from .scene import Scene, expect_refusal, scenario

Start = Callable[..., Job]


def with_each_client(scene: Scene, provider: Provider, check: Callable[[Start, str], None]) -> None:
    def run(driver: Driver) -> None:
        scene.server.create_topic(driver.name)
        login = {"mechanism": "OAUTHBEARER", "token_url": f"{provider.url}/token", "user": "billing", "password": "secret"}
        check(partial(driver.start, servers=scene.address, topic=driver.name, **login), driver.name)

    drivers = [Driver(it, scene.directory) for it in CLIENTS if it.name in ("confluent-kafka", "java")]
    for running in [in_background(partial(run, it)) for it in drivers]:
        running.result()


def message(value: str) -> list[Message]:
    return [Message(int(time.time() * 1000), "key", value)]


@scenario()
def clients_log_in_through_the_provider(scene: Scene) -> None:
    def produce_and_consume(start: Start, name: str) -> None:
        start("produce").send(message("hello")).stop()
        consumer = start("consume", group=name)
        wait_for_values([consumer], ["hello"])
        consumer.stop()
        expect_refusal(start("produce", user="guest").send(message("no role")).stop, "uthoriz")

    provider = scene.trusted_provider(Key("RSA"))
    with_each_client(scene, provider, produce_and_consume)

    scene.hark("issuer", "set", "corp", provider.url, "--audience=other")
    java = Driver(CLIENTS[-1], scene.directory)
    login = {"mechanism": "OAUTHBEARER", "token_url": f"{provider.url}/token", "user": "billing", "password": "secret"}
    expect_refusal(java.start("describe", scene.address, "java", **login).wait, "SaslAuthenticationException", "audience")


@scenario(slow=True)
def clients_outlive_several_tokens(scene: Scene) -> None:
    def keep_working(start: Start, name: str) -> None:
        producer, consumer, values = start("produce"), start("consume", group=name), [str(n) for n in range(130)]
        for value in values:
            producer.send(message(value))
            time.sleep(0.5)
        producer.stop()
        wait_for_values([consumer], values)
        consumer.stop()

    with_each_client(scene, scene.trusted_provider(Key("RSA"), seconds=20), keep_working)
