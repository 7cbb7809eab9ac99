"""Tests the gRPC API from Python, over TLS as the user alice. python.rs starts the node."""

import base64
import itertools
import os
import signal
import unittest
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

import grpc
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha.proto_reflection_descriptor_database import ProtoReflectionDescriptorDatabase

pb, services = grpc.protos_and_services("hark/v1/hark.proto")
DEADLINE = 120


def channel(password: str | None = "correct horse") -> grpc.Channel:
    credentials = grpc.ssl_channel_credentials(Path(os.environ["AUTHORITY"]).read_bytes())
    if password is not None:
        login = [("authorization", "Basic " + base64.b64encode(f"alice:{password}".encode()).decode())]
        per_call = grpc.metadata_call_credentials(lambda _, give: give(login, None))
        credentials = grpc.composite_channel_credentials(credentials, per_call)
    options = [("grpc.max_receive_message_length", 32 << 20), ("grpc.enable_http_proxy", 0)]
    return grpc.secure_channel(os.environ["ADDRESS"], credentials, options)


def records(stream: Iterable[Any], count: int) -> tuple[list[bytes], str]:
    """Reads at least the given number of records, and returns their messages and the next cursor."""
    messages: list[bytes] = []
    for response in stream:
        messages += [record.message for record in response.records]
        if len(messages) >= count:
            return messages, response.cursor
    raise AssertionError("the stream has ended")


class Client(unittest.TestCase):
    """The tests run in the order of their names; the last one kills the node."""

    def setUp(self) -> None:
        self.hark = services.HarkStub(self.enterContext(channel()))

    def publish(self, topic: str, messages: Iterable[bytes]) -> Iterator[Any]:
        requests = (pb.PublishRequest(topic=topic, message=message) for message in messages)
        return self.hark.PublishStream(requests, timeout=DEADLINE)

    def subscribe(self, **fields: Any) -> Any:
        return self.hark.Subscribe(pb.SubscribeRequest(**fields), timeout=DEADLINE)

    def test_follow(self) -> None:
        stream = self.subscribe(topic="py.follow")
        next(stream)
        request = pb.PublishRequest(topic="py.follow", message=b"first")
        receipt = self.hark.Publish(request, compression=grpc.Compression.Gzip)
        self.assertEqual((receipt.offset, receipt.copies), (0, 1))
        sent = [b"%d" % n for n in range(2000)]
        self.assertEqual([it.receipt.offset for it in self.publish("py.follow", sent)], list(range(1, 2001)))
        self.assertEqual(records(stream, 2001)[0], [b"first", *sent])

    def test_group(self) -> None:
        member = {"topic": "py.group", "group": "py", "consumer": "one"}
        for message in [b"first", b"second"]:
            list(self.publish("py.group", [message]))
            stream = self.subscribe(**member)
            messages, cursor = records(stream, 1)
            self.assertEqual(messages, [message])
            stream.cancel()
            self.hark.Commit(pb.CommitRequest(group="py", consumer="one", cursor=cursor))

    def test_health_and_reflection_need_no_login(self) -> None:
        anonymous = self.enterContext(channel(None))
        health, serving = health_pb2_grpc.HealthStub(anonymous), health_pb2.HealthCheckResponse.SERVING
        self.assertEqual(health.Check(health_pb2.HealthCheckRequest()).status, serving)
        self.assertEqual(next(health.Watch(health_pb2.HealthCheckRequest(service="hark.v1.Hark"))).status, serving)
        schema = ProtoReflectionDescriptorDatabase(anonymous)
        self.assertIn("hark.v1.Hark", schema.get_services())
        self.assertEqual(schema.FindFileContainingSymbol("hark.v1.Receipt").name, "hark/v1/hark.proto")

    def test_large_messages(self) -> None:
        large = os.urandom(12 << 20)
        outcomes = [it.error.code for it in self.publish("py.large", [large, bytes(17 << 20), b"small"])]
        self.assertEqual(outcomes, ["", "message_too_large", ""])
        self.assertTrue(records(self.subscribe(topic="py.large", start="earliest"), 2)[0] == [large, b"small"])

    def test_refusals(self) -> None:
        rows = [
            (None, "py.t", grpc.StatusCode.UNAUTHENTICATED, "not_authenticated"),
            ("wrong", "py.t", grpc.StatusCode.UNAUTHENTICATED, "not_authenticated"),
            ("correct horse", "other", grpc.StatusCode.PERMISSION_DENIED, "not_authorized"),
        ]
        for password, topic, status, code in rows:
            with channel(password) as it, self.assertRaises(grpc.RpcError) as refused:
                services.HarkStub(it).Publish(pb.PublishRequest(topic=topic, message=b"m"))
            self.assertEqual(refused.exception.code(), status)
            self.assertEqual(dict(refused.exception.trailing_metadata())["hark-code"], code)

    def test_slow_reader(self) -> None:
        sent = [b"%05d" % n * 4000 for n in range(1500)]
        slow, quick = (self.subscribe(topic="py.slow", start="earliest") for _ in range(2))
        self.assertEqual(sum(it.HasField("receipt") for it in self.publish("py.slow", sent)), len(sent))
        for stream in [quick, slow]:
            self.assertTrue(records(stream, len(sent))[0] == sent)

    def test_the_node_is_killed_under_both_streams(self) -> None:
        reader = self.subscribe(topic="py.killed")
        next(reader)
        receipts = self.publish("py.killed", itertools.repeat(b"m"))
        next(receipts)
        os.kill(int(os.environ["NODE_PROCESS"]), signal.SIGKILL)
        for stream in [receipts, reader]:
            with self.assertRaises(grpc.RpcError) as ended:
                list(stream)
            self.assertEqual(ended.exception.code(), grpc.StatusCode.UNAVAILABLE)


if __name__ == "__main__":
    unittest.main()
