"""Requests with retries and failover."""

import json
import math
import random
import ssl
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote, urlencode

from ._errors import AuthError, HarkError, UnavailableError, error_class
from ._http import CHECK_INTERVAL, Condition, Interrupted, Response
from ._login import Login
from ._runtime import Runtime, log, notify
from ._servers import ConnectError, Server

Json = dict[str, Any]

JSON = "content-type: application/json\r\n"
NDJSON = "content-type: application/x-ndjson\r\n"
BYTES = "content-type: application/octet-stream\r\n"

# The longest wait of a poll or take, in seconds. It bounds the time to notice a hung node.
WAIT = 5.0
# The number of seconds for which a node that did not respond is skipped in favour of the others.
AVOIDANCE = 15.0
# The maximum number of renewals after consecutive refusals. A token function may keep returning new, invalid tokens.
RENEWALS_MAX = 2
# These errors leave open whether the node has executed a request.
UNCERTAIN = ("outcome_unknown", "cluster_unavailable", "internal_error", "invalid_response")

_latest_deadline = ContextVar("deadline", default=math.inf)
encode_json = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":")).encode
_decode_json = json.JSONDecoder().decode


@dataclass
class Request:
    # The path and the query.
    target: str
    # None makes it a GET.
    body: Json | bytes | None = None
    # Whole header lines. A body needs its content type among them.
    headers: str = JSON
    # The seconds for which the node may wait before it responds.
    wait: float = 0
    # The seconds after which a node counts as hung, if that must be sooner than usual.
    timeout: float = math.inf
    # Set once an attempt has failed that may still have taken effect.
    is_uncertain: bool = False


@dataclass
class TransportOptions:
    timeout: float
    retry_for: float
    on_disconnect: Callable[[HarkError], object] | None
    on_reconnect: Callable[[], object] | None


class Transport:
    def __init__(self, runtime: Runtime, servers: list[Server], login: Login, options: TransportOptions) -> None:
        self.runtime = runtime
        self.timeout = options.timeout
        self.retry_for = options.retry_for
        self._options = options
        self._login = login
        self._servers = servers
        self._server = servers[0]
        self._has_response = False
        self._avoided_until = dict.fromkeys(servers, 0.0)
        # The nodes that could not be reached since the last response of any node.
        self._unreachable: set[Server] = set()
        self._is_disconnected = False

    async def call(self, request: Request, retry_for: float | None = None, unless: Condition | None = None) -> Json:
        """Sends the request until a node accepts or refuses it, or the time is over. Raises Interrupted once `unless` is true."""
        deadline = deadline_in(self.retry_for if retry_for is None else retry_for)
        server = self._server
        failures = 0

        while True:
            timeout = min(self.timeout, request.timeout, max(1, deadline - time.monotonic()))
            retry_after = 0.0
            try:
                response = await self._send(request, server, timeout, unless)
                if response.status >= 300:
                    retry_after = _retry_after(response)
                return self._parse(response, server)
            except UnavailableError as error:
                failure = error
                request.is_uncertain |= error.code in UNCERTAIN

            failures += 1
            server = self.move_on(server)
            # The first attempt on each node has no backoff.
            rounds = min(failures // len(self._servers), 5)
            pause = max(retry_after, 0.05 * (2**rounds - 1)) * random.uniform(1, 1.3)

            if failures == len(self._servers) + 1:
                log.warning("%s; retrying", failure)
            if time.monotonic() + pause >= deadline:
                raise failure
            await self.sleep(pause, unless)

    async def call_once(self, request: Request) -> Json:
        """Sends the request to one node, without a retry."""
        server = self._server
        try:
            return self._parse(await self._send(request, server, min(self.timeout, request.timeout), None), server)
        except UnavailableError:
            self.move_on(server)
            raise

    async def follow(self, request: Request, unless: Condition, retry_for: float = math.inf) -> Json | None:
        """Sends a poll or take, through an outage of any length. Returns None once `unless` is true."""
        try:
            answer = None if unless() else await self.call(request, retry_for, unless)
        except Interrupted:
            return None

        if answer and answer.get("unavailable") and not answer["records"]:
            # The responding node may itself be cut off from the cluster, so try another.
            self.move_on()
        return answer

    def move_on(self, failed: Server | None = None) -> Server:
        """Chooses the node for further requests."""
        start = self._servers.index(failed or self._server) + 1
        candidates = self._servers[start:] + self._servers[:start]
        self._server = next((it for it in candidates if self._avoided_until[it] <= time.monotonic()), candidates[0])
        return self._server

    async def sleep(self, seconds: float, unless: Condition | None = None) -> None:
        """Raises Interrupted once `unless` is true."""
        deadline = time.monotonic() + seconds
        while not (unless and unless()):
            left = deadline - time.monotonic()
            if left <= 0:
                return
            await self.runtime.Event().wait(min(left, CHECK_INTERVAL))
        raise Interrupted

    async def _send(self, request: Request, server: Server, timeout: float, unless: Condition | None) -> Response:
        """Makes one attempt, and repeats it if the token was refused and could be renewed."""
        body = encode_json(present(request.body)).encode() if isinstance(request.body, dict) else request.body
        authorization = await self._login.header(self.runtime)

        for renewals in range(RENEWALS_MAX + 1):
            headers = f"{request.headers}authorization: {authorization}\r\n" if authorization else request.headers
            try:
                response = await server.exchange(self.runtime, request.target, headers, body, timeout, request.wait, unless)
            except ssl.SSLCertVerificationError as error:
                raise AuthError("untrusted_certificate", f"{server}: {error}; check the address and the option `ca`") from None
            except OSError as error:
                request.is_uncertain |= not isinstance(error, ConnectError)
                raise await self._note_unreachable(server, str(error) or type(error).__name__) from None

            if response.status != 401 or renewals == RENEWALS_MAX:
                break
            refused = authorization
            authorization = await self._login.header(self.runtime, refused)
            if authorization == refused:
                break

        if response.status in (502, 504):
            await self._note_unreachable(server, f"its proxy sent status {response.status}")
        elif self._unreachable:
            await self._note_response()
        return response

    async def _note_unreachable(self, server: Server, cause: str) -> UnavailableError:
        failure = UnavailableError("unreachable", f"{server}: {cause}")
        self._avoided_until[server] = time.monotonic() + AVOIDANCE
        self._unreachable.add(server)

        if len(self._unreachable) == len(self._servers) and not self._is_disconnected:
            self._is_disconnected = True
            await notify(self.runtime, self._options.on_disconnect, failure)
        return failure

    async def _note_response(self) -> None:
        self._unreachable.clear()
        if self._is_disconnected:
            self._is_disconnected = False
            await notify(self.runtime, self._options.on_reconnect)

    def _parse(self, response: Response, server: Server) -> Json:
        status = response.status
        try:
            answer: Json = _decode_json(response.body.decode())
            if status < 300:
                self._has_response = True
                return answer
            code = answer["error"]["code"]
            message = answer["error"]["message"]
        except ValueError, LookupError, TypeError:
            code = "invalid_response"
            message = f"{server} sent status {status} and {response.body[:200].decode(errors='replace')!r}"
            # If a node has responded before, the addresses are right. Such a page then comes from a proxy whose node is down.
            is_node_absent = self._has_response and (status < 400 or status == 404)
            if is_node_absent:
                status = 503

        error = error_class(status)(code, message)
        error.status = response.status
        raise error


@contextmanager
def time_limit(seconds: float) -> Iterator[None]:
    """Ends the retries and waits within the block after this time."""
    token = _latest_deadline.set(deadline_in(seconds))
    try:
        yield
    finally:
        _latest_deadline.reset(token)


def deadline_in(seconds: float) -> float:
    return min(time.monotonic() + seconds, _latest_deadline.get())


def path_of(*segments: str, **query: object) -> str:
    """Returns a path with its query. Parameters that are None are left out."""
    path = "".join(f"/{quote(it, safe='')}" for it in segments)
    given = {name: value for name, value in query.items() if value is not None}
    return f"{path}?{urlencode(given)}" if given else path


def present(fields: Json) -> Json:
    return {name: value for name, value in fields.items() if value is not None}


def milliseconds(seconds: float | None) -> int | None:
    return None if seconds is None else math.ceil(seconds * 1000)


def _retry_after(response: Response) -> float:
    text = response.headers.get(b"retry-after", b"")
    return float(text) if text.isdigit() else 0
