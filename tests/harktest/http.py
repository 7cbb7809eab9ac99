"""HTTP requests to nodes."""

import json
import urllib.error
import urllib.request
from http.client import HTTPException

from .options import OPTIONS
from .waiting import NotYet

_opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))


def request(
    address: str,
    target: str,
    body: object = None,
    *,
    method: str | None = None,
    token: str | None = None,
    media_type: str = "application/json",
) -> bytes:
    headers = {"content-type": media_type} | ({"authorization": f"Bearer {token}"} if token else {})
    data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
    try:
        with _opener.open(
            urllib.request.Request(f"http://{address}{target}", data, headers, method=method), timeout=OPTIONS.deadline
        ) as it:
            return bytes(it.read())
    except urllib.error.HTTPError as error:
        raise NotYet(f"{address}{target}: {error.code} {error.read().decode()}") from None
    except (OSError, HTTPException) as error:
        raise NotYet(f"{address}{target}: {error}") from None
