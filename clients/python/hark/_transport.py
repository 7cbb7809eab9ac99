"""Requests with retries, failover and logins."""

import base64
import json
import math
import os
import random
import ssl
import time
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import Any

import httpx

from ._errors import AuthError, InvalidError, UnavailableError, error_class
from ._runtime import IDLE_MAX, Runtime, log

Json = dict[str, Any]
Authority = str | os.PathLike[str] | ssl.SSLContext

# The longest wait of a poll or take, in seconds. It bounds the time to notice a hung node, or a call of `stop`.
WAIT = 5.0
# The number of seconds for which a node that did not respond is skipped in favour of the others.
AVOIDANCE = 15.0
# The maximum number of renewals after consecutive refusals. A token function may keep returning new, invalid tokens.
RENEWALS_MAX = 2
# These errors leave open whether the node has executed a request.
UNCERTAIN = ("outcome_unknown", "cluster_unavailable", "internal_error", "invalid_response")

_latest_deadline = ContextVar("deadline", default=math.inf)


@dataclass
class Request:
    path: str
    # None makes it a GET.
    body: Json | bytes | None = None
    query: Json = field(default_factory=dict)
    headers: dict[str, str] = field(default_factory=dict)
    # The seconds for which the node may wait before it responds.
    wait: float = 0
    # The seconds after which a node counts as hung, if that must be sooner than usual.
    timeout: float = math.inf
    # Set once an attempt has failed that may still have taken effect.
    is_uncertain: bool = False

    def build(self, server: str, authorization: str | None, timeout: float) -> httpx.Request:
        headers = self.headers | ({"authorization": authorization} if authorization else {})
        body = self.body
        if body is not None:
            headers.setdefault("content-type", "application/octet-stream" if isinstance(body, bytes) else "application/json")
        if isinstance(body, dict):
            body = json.dumps(present(body), ensure_ascii=False).encode()

        limits = {"timeout": httpx.Timeout(timeout, read=timeout + self.wait).as_dict()}
        method = "GET" if body is None else "POST"
        return httpx.Request(
            method, server + self.path, params=present(self.query), headers=headers, content=body, extensions=limits
        )


class Login:
    """The header `authorization`, with a token that a function renews."""

    def __init__(self, token: str | Callable[[], str | Awaitable[str]] | None, user: str | None, password: str | None) -> None:
        if token is None and user is None:
            token = _setting("HARK_TOKEN")
            user = _setting("HARK_USER")

        self._function = token if callable(token) else None
        self._renew_at = 0.0
        self._header: str | None = None

        if isinstance(token, str):
            self._header = _bearer(token)
        elif token is None and user is not None:
            password = os.environ.get("HARK_PASSWORD", "") if password is None else password
            self._header = "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()

    async def header(self, runtime: Runtime, refused: str | None = None) -> str | None:
        """Returns the header, after renewing a token that expires soon or was `refused`."""
        is_usable = self._header not in (None, refused)
        if self._function is None or (is_usable and time.time() < self._renew_at):
            return self._header

        # While the function runs, concurrent requests keep using the old token.
        self._renew_at = time.time() + WAIT
        try:
            token = await runtime.call(self._function)
        except Exception as error:
            if self._header is None:
                raise
            if not is_usable:
                raise UnavailableError("token_unavailable", f"the token function raised {error!r}") from error
            log.warning("the token function raised %r; using the old token", error)
        else:
            self._header = _bearer(token)
            self._renew_at = time.time() + max(1, 0.8 * (_expiry(token) - time.time()))
        return self._header


class Transport:
    def __init__(self, runtime: Runtime, servers: list[str], login: Login, timeout: float, retry_for: float) -> None:
        self.runtime = runtime
        self.timeout = timeout
        self.retry_for = retry_for
        # A plain flag, so that a signal handler can set it.
        self.is_stopping = False
        self._login = login
        self._servers = servers
        self._server = servers[0]
        self._has_response = False
        self._avoided_until = dict.fromkeys(servers, 0.0)

    async def call(self, request: Request, retry_for: float | None = None, unless: Callable[[], bool] = lambda: False) -> Json:
        """Sends the request until a node accepts or refuses it, the time is over, or `unless` returns true."""
        deadline = deadline_in(self.retry_for if retry_for is None else retry_for)
        server = self._server
        failures = 0

        while True:
            timeout = min(self.timeout, request.timeout, max(1, deadline - time.monotonic()))
            retry_after = 0.0
            try:
                response = await self._send(request, server, timeout)
                retry_after = _retry_after(response)
                return self._parse(response, server)
            except UnavailableError as error:
                failure = error
                request.is_uncertain |= error.code in UNCERTAIN
            except httpx.TransportError as error:
                failure = _unreachable(error, server)
                request.is_uncertain |= not isinstance(error, httpx.ConnectError | httpx.ConnectTimeout)
                self._avoided_until[server] = time.monotonic() + AVOIDANCE

            failures += 1
            server = self.move_on(server)
            # The first attempt on each node has no backoff.
            rounds = min(failures // len(self._servers), 5)
            pause = max(retry_after, 0.05 * (2**rounds - 1)) * random.uniform(1, 1.3)

            if failures == len(self._servers) + 1:
                log.warning("%s; retrying", failure)
            if time.monotonic() + pause >= deadline or unless():
                raise failure
            await self.sleep(pause)

    async def follow(self, request: Request, retry_for: float = math.inf) -> Json | None:
        """Sends a poll or take, through an outage of any length. Returns None if the client is stopping."""
        try:
            answer = None if self.is_stopping else await self.call(request, retry_for, lambda: self.is_stopping)
        except UnavailableError:
            if self.is_stopping:
                return None
            raise

        if answer and answer.get("unavailable") and not answer["records"]:
            # The responding node may itself be cut off from the cluster, so try another.
            self.move_on()
        return answer

    def move_on(self, failed: str | None = None) -> str:
        """Chooses the node for further requests."""
        start = self._servers.index(failed or self._server) + 1
        candidates = self._servers[start:] + self._servers[:start]
        self._server = next((it for it in candidates if self._avoided_until[it] <= time.monotonic()), candidates[0])
        return self._server

    async def sleep(self, seconds: float) -> None:
        await self.runtime.Event().wait(seconds)

    async def _send(self, request: Request, server: str, timeout: float) -> httpx.Response:
        header = await self._login.header(self.runtime)
        response = await self.runtime.send(request.build(server, header, timeout))

        for _ in range(RENEWALS_MAX):
            if response.status_code != 401:
                break
            renewed = await self._login.header(self.runtime, header)
            if renewed == header:
                break
            header = renewed
            response = await self.runtime.send(request.build(server, header, timeout))
        return response

    def _parse(self, response: httpx.Response, server: str) -> Json:
        status = response.status_code
        try:
            answer: Json = response.json()
            self._has_response |= response.is_success
            if response.is_success:
                return answer
            code = answer["error"]["code"]
            message = answer["error"]["message"]
        except (ValueError, LookupError, TypeError):
            code = "invalid_response"
            message = f"{server} sent status {status} and {response.text[:200]!r}"
            # If a node has responded before, the addresses are right. Such a page then comes from a proxy whose node is down.
            is_node_absent = self._has_response and (status < 400 or status == 404)
            if is_node_absent:
                status = 503
        raise error_class(status)(code, message)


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


def locate(servers: str | Sequence[str] | None, ca: Authority | None) -> tuple[list[str], Json]:
    """Returns the URLs of the nodes, and the options of an httpx client for them."""
    if servers is None:
        servers = _setting("HARK_SERVER") or "localhost:7070"
    ca = ca or _setting("HARK_CA")

    names = [it.strip() for it in (servers.split(",") if isinstance(servers, str) else servers)]
    urls = list(dict.fromkeys(_url(name, "https" if ca else "http") for name in names if name))
    if not urls:
        raise InvalidError("invalid_server", "the list of servers is empty")

    if isinstance(ca, ssl.SSLContext):
        tls = ca
    elif any(url.startswith("https:") for url in urls):
        tls = ssl.create_default_context(cafile=ca)
    else:
        # Loading the system's authorities takes longer than a request.
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)

    without_proxy = dict.fromkeys(["all://localhost", "all://127.0.0.1", "all://[::1]"])
    # Each waiting poll holds a connection, so a limit would block the other requests.
    return urls, {"verify": tls, "mounts": without_proxy, "limits": httpx.Limits(max_keepalive_connections=IDLE_MAX)}


def present(fields: Json) -> Json:
    """Leaves out the fields that are None, except `message`, for which null is a tombstone."""
    return {name: value for name, value in fields.items() if value is not None or name == "message"}


def milliseconds(seconds: float | None) -> int | None:
    return None if seconds is None else math.ceil(seconds * 1000)


def _setting(name: str) -> str | None:
    return os.environ.get(name) or None


def _url(name: str, scheme: str) -> str:
    try:
        url = httpx.URL(name if "://" in name else f"{scheme}://{name}")
    except httpx.InvalidURL as error:
        raise InvalidError("invalid_server", f"a server's address is invalid: {error}") from None

    if url.userinfo:
        raise InvalidError("invalid_server", "pass the login as `user` and `password`, not in a server's URL")
    is_valid = url.scheme in ("http", "https") and url.host and (url.port or 0) <= 65535
    if not is_valid:
        raise InvalidError("invalid_server", f"{name!r} is neither HOST:PORT nor an http:// or https:// URL")

    has_port = "://" in name or name.rpartition(":")[2].isdigit()
    return str(url if has_port else url.copy_with(port=7070)).rstrip("/")


def _bearer(token: object) -> str:
    if not (isinstance(token, str) and token.strip() and token.strip().isprintable() and token.isascii()):
        raise AuthError("not_authenticated", "the token must be one line of ASCII text")
    return f"Bearer {token.strip()}"


def _expiry(token: str) -> float:
    """Returns the claim `exp` of a JWT. Other tokens are renewed when a node refuses them."""
    try:
        return float(json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))["exp"])
    except (ValueError, LookupError, TypeError):
        return math.inf


def _retry_after(response: httpx.Response) -> float:
    text = response.headers.get("retry-after", "")
    return float(text) if text.isdecimal() else 0


def _unreachable(error: httpx.TransportError, server: str) -> UnavailableError:
    """Describes a failure that a retry may overcome, and raises one that it cannot."""
    if "CERTIFICATE_VERIFY_FAILED" in str(error):
        raise AuthError("untrusted_certificate", f"{server}: {error}; check the address and the option `ca`") from None
    return UnavailableError("unreachable", f"{server}: {str(error) or type(error).__name__}")
