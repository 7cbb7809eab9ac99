"""Runs `hark sub --post` against receivers on loopback. Usage: scenarios.py HARK NODE_ADDRESS [SCENARIO...]"""

import base64
import contextlib
import http.server
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from email.utils import formatdate
from pathlib import Path
from typing import Any

from standardwebhooks import Webhook, WebhookVerificationError

HARK, NODE = os.path.abspath(sys.argv[1]), sys.argv[2]
DEADLINE = 120
SECRET = "whsec_" + base64.b64encode(os.urandom(24)).decode()
ENVIRONMENT = {"PATH": os.environ["PATH"], "HARK_SERVER": NODE, "HARK_WEBHOOK_SECRET": SECRET}

# A status with headers and a body, or None to close the connection.
Response = tuple[int, dict[str, str], bytes] | None
OK: Response = (204, {}, b"")


@dataclass
class Request:
    time: float
    path: str
    headers: dict[str, str]
    body: bytes

    def is_signed_with(self, secret: str) -> bool:
        try:
            Webhook(secret).verify(self.body, self.headers, json_parse=False)
        except WebhookVerificationError:
            return False
        return True


class Receiver(http.server.ThreadingHTTPServer):
    """Refuses connections until `start` is called."""

    def __init__(self, respond: Callable[[Request], Response]) -> None:
        super().__init__(("127.0.0.1", 0), Handler, bind_and_activate=False)
        self.server_bind()
        self.respond = respond
        self.requests: list[Request] = []
        self.url = f"http://127.0.0.1:{self.server_port}/private-path"

    def start(self) -> "Receiver":
        self.server_activate()
        threading.Thread(target=self.serve_forever, daemon=True).start()
        return self


class Handler(http.server.BaseHTTPRequestHandler):
    server: Receiver

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"]))
        request = Request(time.time(), self.path, dict(self.headers), body)
        self.server.requests.append(request)
        if response := self.server.respond(request):
            status, headers, body = response
            with contextlib.suppress(OSError):
                self.send_response(status)
                for name, value in headers.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(body)

    def log_message(self, format: str, *args: object) -> None:
        pass


def call(path: str, body: object = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(f"http://{NODE}{path}", data, timeout=DEADLINE) as response:
        return json.load(response)


def create(name: str, messages: list[dict[str, object]], **config: object) -> None:
    """Creates a topic with these messages, and a queue of the same name."""
    call("/admin/topics", {"name": name, "partitions": 1})
    for message in messages:
        call("/publish", {"topic": name, **message})
    call("/admin/groups", {"name": name, "kind": "queue", "topic": name, "config": {"retry_ms": 1, **config}})


def failed(name: str) -> list[tuple[str, str]]:
    messages = call(f"/admin/groups/{name}/messages?state=failed")["messages"]
    return [(it["record"]["message"], it["reason"]) for it in messages]


def hark(*arguments: str, code: int = 0, **variables: str) -> str:
    ran = subprocess.run(
        [HARK, *arguments], env=ENVIRONMENT | variables, capture_output=True, text=True, timeout=DEADLINE, check=False
    )
    assert ran.returncode == code, ran
    assert "private-path" not in ran.stderr and SECRET[6:] not in ran.stderr, ran
    return ran.stderr


def deliver(name: str, receiver: Receiver, *options: str, code: int = 0, **variables: str) -> str:
    return hark("sub", name, "--queue", name, "--post", receiver.url, "--until=end", *options, code=code, **variables)


@contextlib.contextmanager
def worker(name: str, receiver: Receiver, *options: str) -> Iterator[Callable[[str], None]]:
    """Yields a function that waits for a text on the worker's standard error. Ends the worker with SIGTERM."""
    command = [HARK, "sub", name, "--queue", name, "--post", receiver.url, f"--timeout={DEADLINE}", *options]
    with subprocess.Popen(command, env=ENVIRONMENT, stderr=subprocess.PIPE, text=True) as process:

        def says(text: str) -> None:
            assert any(text in line for line in process.stderr or []), text

        try:
            yield says
        finally:
            process.terminate()
        assert process.wait() == 0


def requests_are_signed_and_unchanged() -> None:
    trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
    headers = {"Content-Type": "image/png", "traceparent": trace, "authorization": "forged", "webhook-id": "chosen"}
    messages: list[dict[str, object]] = [
        {"message": "/wANCg==", "message_encoding": "base64", "headers": headers},
        {"message": '{ "n": 1.0 }\n'},
        {"message": "é", "headers": {"content-type": "a\r\nb: c"}},
        {"message": None, "key": "deleted"},
    ]
    create("signed", messages)
    receiver = Receiver(lambda _: OK).start()
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "secret")
        hark("key", "webhook", str(file))
        hark("key", "webhook", str(file))
        secrets = file.read_text().split()
        file.write_bytes(b"\xef\xbb\xbf" + file.read_bytes().replace(b"\n", b"\r\n"))
        deliver("signed", receiver, f"--webhook-secret-file={file}", HARK_USER="ann", HARK_PASSWORD="for the node")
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


def refusals_use_attempts_and_keep_the_id() -> None:
    create("refused", [{"message": "long"}, {"message": "moved"}], max_attempts=2, failed_topic="refused-failed")
    responses: dict[bytes, Response] = {
        b"long": (500, {}, b"no such\nuser " + b"x" * 10_000_000),
        b"moved": (307, {"location": "/elsewhere"}, b""),
    }
    receiver = Receiver(lambda it: responses.get(it.body, OK)).start()
    deliver("refused", receiver)
    while call("/admin/groups/refused/messages?state=failed")["messages"][0].get("in_failed_topic") is None:
        time.sleep(0.1)
    reasons = dict(failed("refused"))
    assert reasons["long"] == "status 500: no such user ".ljust(512, "x"), reasons
    assert reasons["moved"] == "status 307: redirects are not followed", reasons
    responses.clear()
    hark("group", "redrive", "refused")
    deliver("refused", receiver)
    assert len(receiver.requests) == 6
    assert len({(it.path, it.body, it.headers["webhook-id"]) for it in receiver.requests}) == 2
    assert all(it.is_signed_with(SECRET) for it in receiver.requests)


def an_outage_uses_no_attempts_and_keeps_the_order() -> None:
    create("outage", [{"message": str(n), "key": str(n % 2)} for n in range(8)], max_attempts=1)
    script: list[Response] = [(522, {}, b""), None]
    receiver = Receiver(lambda _: script.pop(0) if script else OK)
    with worker("outage", receiver) as says:
        says("cannot connect")
    receiver.start()
    assert "is available again" in deliver("outage", receiver, "--jobs=4")
    assert failed("outage") == []
    delivered = [int(it.body) for it in receiver.requests[2:]]
    assert sorted(delivered, key=lambda n: n % 2) == [0, 2, 4, 6, 1, 3, 5, 7], delivered


def a_connection_that_closes_on_reuse_is_no_fault() -> None:
    class ClosingHandler(Handler):
        protocol_version = "HTTP/1.1"

        def handle(self) -> None:
            self.handle_one_request()
            self.rfile.read(1)

    create("reused", [{"message": str(n)} for n in range(6)], max_attempts=1)
    receiver = Receiver(lambda _: OK)
    receiver.RequestHandlerClass = ClosingHandler
    assert "unavailable" not in deliver("reused", receiver.start())
    assert [int(it.body) for it in receiver.requests] == list(range(6))


def retry_after_pauses_all_jobs() -> None:
    create("limited", [{"message": "a"}, {"message": "b"}], max_attempts=1)

    def respond(request: Request) -> Response:
        waits = ["2", formatdate(request.time + 5, usegmt=True)][len(receiver.requests) - 1 :]
        return (429, {"retry-after": waits[0]}, b"") if waits else OK

    receiver = Receiver(respond).start()
    deliver("limited", receiver, "--jobs=2")
    first, second, third, _ = (it.time for it in receiver.requests)
    assert second - first >= 2 and third - second >= 4


def a_job_that_always_times_out_fails_alone() -> None:
    create("slow", [{"message": it} for it in ["hangs", "a", "b"]], max_attempts=1)
    receiver = Receiver(lambda it: time.sleep(DEADLINE) if it.body == b"hangs" else OK).start()
    deliver("slow", receiver, "--post-timeout=2s")
    assert failed("slow") == [("hangs", "no response in time")]


def a_failing_job_blocks_its_key_for_a_limited_time() -> None:
    create("keyed", [{"message": it, "key": "one"} for it in ["bad", "a", "b"]], max_attempts=2)
    receiver = Receiver(lambda it: (502, {}, b"crashed") if it.body == b"bad" else OK).start()
    deliver("keyed", receiver, "--post-max-block=1s")
    assert failed("keyed") == [("bad", "status 502: crashed")]
    assert [it.body for it in receiver.requests[-2:]] == [b"a", b"b"]


def status_410_ends_the_worker() -> None:
    create("gone", [{"message": "a"}], max_attempts=1)
    assert "wants no more webhooks" in deliver("gone", Receiver(lambda _: (410, {}, b"")).start(), code=1)
    assert call("/admin/groups/gone")["queue"]["ready"] == 1


def mistakes_are_named() -> None:
    receiver = Receiver(lambda _: OK)
    assert "hark key webhook" in deliver("none", receiver, code=2, HARK_WEBHOOK_SECRET="")
    assert "name the file" in deliver("none", receiver, f"--webhook-secret-file={SECRET}", code=2)
    assert "--exec" in deliver("none", receiver, "--exec=true", code=2)
    assert "--queue" in hark("sub", "none", "--group=g", "--post", receiver.url, code=2)
    assert "https://" in hark("sub", "none", "--queue=q", "--post", receiver.url.removeprefix("http://"), code=2)


SCENARIOS = [
    requests_are_signed_and_unchanged,
    refusals_use_attempts_and_keep_the_id,
    an_outage_uses_no_attempts_and_keeps_the_order,
    a_connection_that_closes_on_reuse_is_no_fault,
    retry_after_pauses_all_jobs,
    a_job_that_always_times_out_fails_alone,
    a_failing_job_blocks_its_key_for_a_limited_time,
    status_410_ends_the_worker,
    mistakes_are_named,
]

if __name__ == "__main__":
    chosen = [it for it in SCENARIOS if it.__name__ in sys.argv[3:] or not sys.argv[3:]]
    with ThreadPoolExecutor(len(chosen)) as pool:
        for future in [pool.submit(it) for it in chosen]:
            future.result()
