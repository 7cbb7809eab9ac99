"""The header `authorization`, with a token that a function renews."""

import base64
import json
import math
import os
import time
from collections.abc import Awaitable, Callable

from ._errors import AuthError, UnavailableError
from ._runtime import Runtime, log

# The seconds after which a token function that failed, or is still running, is called again.
RENEWAL_INTERVAL = 5.0


class Login:
    def __init__(self, token: str | Callable[[], str | Awaitable[str]] | None, user: str | None, password: str | None) -> None:
        if token is None and user is None:
            token = os.environ.get("HARK_TOKEN") or None
            user = os.environ.get("HARK_USER") or None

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
        self._renew_at = time.time() + RENEWAL_INTERVAL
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


def _bearer(token: object) -> str:
    if not (isinstance(token, str) and token.strip() and token.strip().isprintable() and token.isascii()):
        raise AuthError("not_authenticated", "the token must be one line of ASCII text")
    return f"Bearer {token.strip()}"


def _expiry(token: str) -> float:
    """Returns the claim `exp` of a JWT. Other tokens are renewed when a node refuses them."""
    try:
        return float(json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))["exp"])
    except ValueError, LookupError, TypeError:
        return math.inf
