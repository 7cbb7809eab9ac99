"""The exceptions, classified by what a caller can do about them."""


class HarkError(Exception):
    """A failed operation. `code` is stable, and the message is for people."""

    # The HTTP status, if there was a response.
    status: int | None = None

    def __init__(self, code: str, message: str) -> None:
        super().__init__(f"{code}: {message}")
        self.code = code
        self.message = message

    def __reduce__(self) -> tuple[type[HarkError], tuple[str, str]]:
        return type(self), (self.code, self.message)


class InvalidError(HarkError):
    """The request is wrong, and repeating it does not help."""


class AuthError(HarkError):
    """The login is wrong, the user lacks a right, or the node's certificate is not trusted."""


class NotFoundError(HarkError):
    """The topic or group does not exist."""


class ConflictError(HarkError):
    """The request contradicts the cluster's state, and had no effect."""


class UnavailableError(HarkError):
    """No node could serve the request while it was retried. It may have had its effect."""


class TimedOutError(HarkError, TimeoutError):
    """A subscription received no message within its timeout."""


class Reject(Exception):
    """Raised by a worker's handler to fail its job without further attempts."""


def error_class(status: int) -> type[HarkError]:
    if status >= 500 or status in (408, 429):
        return UnavailableError
    if status in (409, 412):
        return ConflictError
    return {401: AuthError, 403: AuthError, 404: NotFoundError}.get(status, InvalidError)


def is_interruption(cause: BaseException | None) -> bool:
    """Returns whether a block has ended with Ctrl-C or a cancellation, after which nobody wants to wait long."""
    return cause is not None and not isinstance(cause, Exception | SystemExit)
