"""An HTTP server that records requests, and responds as a scenario says."""

import contextlib
import http.server
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass

from standardwebhooks import Webhook, WebhookVerificationError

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

    def start(self) -> Receiver:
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
