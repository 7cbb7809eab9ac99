"""Runs `hark sub --post` against receivers on loopback."""

import tempfile
import time
from email.utils import formatdate
from pathlib import Path

from tests.harktest.options import OPTIONS
from tests.harktest.waiting import until

from .receiver import OK, Handler, Receiver, Request, Response
from .scene import SECRET, Scene, scenario


@scenario
def requests_are_signed_and_unchanged(scene: Scene) -> None:
    trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
    headers = {"Content-Type": "image/png", "traceparent": trace, "authorization": "forged", "webhook-id": "chosen"}
    messages: list[dict[str, object]] = [
        {"message": "/wANCg==", "message_encoding": "base64", "headers": headers},
        {"message": '{ "n": 1.0 }\n'},
        {"message": "é", "headers": {"content-type": "a\r\nb: c"}},
        {"message": None, "key": "deleted"},
    ]
    scene.create("signed", messages)
    receiver = Receiver(lambda _: OK).start()
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "secret")
        scene.hark("key", "webhook", str(file))
        scene.hark("key", "webhook", str(file))
        secrets = file.read_text().split()
        file.write_bytes(b"\xef\xbb\xbf" + file.read_bytes().replace(b"\n", b"\r\n"))
        scene.deliver("signed", receiver, f"--webhook-secret-file={file}", HARK_USER="ann", HARK_PASSWORD="for the node")
    assert [(it.body, it.headers["content-type"]) for it in receiver.requests] == [
        (b"\xff\0\r\n", "image/png"),
        (b'{ "n": 1.0 }\n', "application/json"),
        ("é".encode(), "text/plain; charset=utf-8"),
        (b"", "text/plain; charset=utf-8"),
    ]
    assert receiver.requests[0].headers["traceparent"] == trace
    assert len({it.headers["webhook-id"] for it in receiver.requests} - {"chosen"}) == 4
    for request in receiver.requests:
        assert [request.is_signed_with(it) for it in [*secrets, SECRET]] == [True, True, False]
        assert "authorization" not in request.headers


@scenario
def refusals_use_attempts_and_keep_the_id(scene: Scene) -> None:
    scene.create("refused", [{"message": "long"}, {"message": "moved"}], max_attempts=2, failed_topic="refused-failed")
    responses: dict[bytes, Response] = {
        b"long": (500, {}, b"no such\nuser " + b"x" * 10_000_000),
        b"moved": (307, {"location": "/elsewhere"}, b""),
    }
    receiver = Receiver(lambda it: responses.get(it.body, OK)).start()
    scene.deliver("refused", receiver)
    target = "/admin/groups/refused/messages?state=failed"
    until("a job is in the failed topic", lambda: scene.call(target)["messages"][0].get("in_failed_topic") is not None)
    reasons = dict(scene.failed("refused"))
    assert reasons["long"] == "status 500: no such user ".ljust(512, "x"), reasons
    assert reasons["moved"] == "status 307: redirects are not followed", reasons
    responses.clear()
    scene.hark("group", "redrive", "refused")
    scene.deliver("refused", receiver)
    assert len(receiver.requests) == 6
    assert len({(it.path, it.body, it.headers["webhook-id"]) for it in receiver.requests}) == 2
    assert all(it.is_signed_with(SECRET) for it in receiver.requests)


@scenario
def an_outage_uses_no_attempts_and_keeps_the_order(scene: Scene) -> None:
    scene.create("outage", [{"message": str(n), "key": str(n % 2)} for n in range(8)], max_attempts=1)
    script: list[Response] = [(522, {}, b""), None]
    receiver = Receiver(lambda _: script.pop(0) if script else OK)
    with scene.worker("outage", receiver) as says:
        says("cannot connect")
    receiver.start()
    assert "is available again" in scene.deliver("outage", receiver, "--jobs=4")
    assert scene.failed("outage") == []
    delivered = [int(it.body) for it in receiver.requests[2:]]
    assert sorted(delivered, key=lambda n: n % 2) == [0, 2, 4, 6, 1, 3, 5, 7], delivered


@scenario
def a_connection_that_closes_on_reuse_is_no_fault(scene: Scene) -> None:
    class ClosingHandler(Handler):
        protocol_version = "HTTP/1.1"

        def handle(self) -> None:
            self.handle_one_request()
            self.rfile.read(1)

    scene.create("reused", [{"message": str(n)} for n in range(6)], max_attempts=1)
    receiver = Receiver(lambda _: OK)
    receiver.RequestHandlerClass = ClosingHandler
    assert "unavailable" not in scene.deliver("reused", receiver.start())
    assert [int(it.body) for it in receiver.requests] == list(range(6))


@scenario
def retry_after_pauses_all_jobs(scene: Scene) -> None:
    scene.create("limited", [{"message": "a"}, {"message": "b"}], max_attempts=1)

    def respond(request: Request) -> Response:
        waits = ["2", formatdate(request.time + 5, usegmt=True)][len(receiver.requests) - 1 :]
        return (429, {"retry-after": waits[0]}, b"") if waits else OK

    receiver = Receiver(respond).start()
    scene.deliver("limited", receiver, "--jobs=2")
    first, second, third, _ = (it.time for it in receiver.requests)
    assert second - first >= 2 and third - second >= 4


@scenario
def a_job_that_always_times_out_fails_alone(scene: Scene) -> None:
    scene.create("slow", [{"message": it} for it in ["hangs", "a", "b"]], max_attempts=1)
    receiver = Receiver(lambda it: time.sleep(OPTIONS.deadline) if it.body == b"hangs" else OK).start()
    scene.deliver("slow", receiver, "--post-timeout=2s")
    assert scene.failed("slow") == [("hangs", "no response in time")]


@scenario
def a_failing_job_blocks_its_key_for_a_limited_time(scene: Scene) -> None:
    scene.create("keyed", [{"message": it, "key": "one"} for it in ["bad", "a", "b"]], max_attempts=2)
    receiver = Receiver(lambda it: (502, {}, b"crashed") if it.body == b"bad" else OK).start()
    scene.deliver("keyed", receiver, "--post-max-block=1s")
    assert scene.failed("keyed") == [("bad", "status 502: crashed")]
    assert [it.body for it in receiver.requests[-2:]] == [b"a", b"b"]


@scenario
def status_410_ends_the_worker(scene: Scene) -> None:
    scene.create("gone", [{"message": "a"}], max_attempts=1)
    assert "wants no more webhooks" in scene.deliver("gone", Receiver(lambda _: (410, {}, b"")).start(), code=1)
    assert scene.call("/admin/groups/gone")["queue"]["ready"] == 1


@scenario
def mistakes_are_named(scene: Scene) -> None:
    receiver = Receiver(lambda _: OK)
    assert "hark key webhook" in scene.deliver("none", receiver, code=2, HARK_WEBHOOK_SECRET="")
    assert "name the file" in scene.deliver("none", receiver, f"--webhook-secret-file={SECRET}", code=2)
    assert "--exec" in scene.deliver("none", receiver, "--exec=true", code=2)
    assert "--queue" in scene.hark("sub", "none", "--group=g", "--post", receiver.url, code=2)
    assert "https://" in scene.hark("sub", "none", "--queue=q", "--post", receiver.url.removeprefix("http://"), code=2)
