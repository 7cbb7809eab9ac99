"""Whether a client is stopping or closed, and what that means while handlers run."""

import os
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import NamedTuple, Protocol

from ._errors import InvalidError
from ._http import Condition
from ._runtime import Runtime, log


class StopEvent(Protocol):
    """An `Event` of threading, asyncio or multiprocessing."""

    def is_set(self) -> bool: ...


class Activity(NamedTuple):
    """The place in which a reader or a handler runs. After a fork, those of the parent never end."""

    process: int
    scope: object
    task: object


class Lifecycle:
    """Has plain flags, so that a signal handler can set them."""

    def __init__(self) -> None:
        self.is_stopping = False
        self.is_closed = False
        # Counts the times that the client was opened again. The readers from before stay stopped.
        self._generation = 0
        self._readers: dict[object, Activity] = {}
        self._handlers: dict[object, Activity] = {}

    def check_open(self) -> None:
        """Raises an error if the client is closed. Running handlers can still use it."""
        if self.is_closed and not self._has_handlers():
            raise InvalidError("client_closed", "the client is closed; create another, or enter it again with `with`")

    def reopen(self) -> None:
        if self.is_closed:
            self._generation += 1
            self.is_closed = False
            self.is_stopping = False

    def intake_end(self, stop: StopEvent | None) -> Condition:
        """Returns the condition under which a new consumer or worker takes no more messages."""
        self.check_open()
        if self.is_stopping:
            log.warning("the client has been stopped, so this reader ends at once; to stop only one reader, give it `stop`")
        generation = self._generation
        return lambda: self.is_stopping or self._generation != generation or (stop is not None and stop.is_set())

    def subscription_end(self) -> Condition:
        """Subscriptions outlast the handlers, because any of them may be part of a handler's work."""
        generation = self._generation
        return lambda: (self.is_stopping or self._generation != generation) and not self._has_handlers()

    def reading(self, runtime: Runtime) -> AbstractContextManager[None]:
        return _registered(self._readers, runtime)

    def handling(self, runtime: Runtime) -> AbstractContextManager[None]:
        return _registered(self._handlers, runtime)

    def can_wait_for_readers(self, runtime: Runtime) -> bool:
        """Returns whether consumers or workers are running, and the caller is no part of them."""
        own = _activity(runtime)
        readers = list(self._readers.values())
        is_inside = own in readers or own in list(self._handlers.values())
        return not is_inside and any(it.process == own.process and it.scope is own.scope for it in readers)

    def _has_handlers(self) -> bool:
        return any(it.process == os.getpid() for it in list(self._handlers.values()))


@contextmanager
def _registered(activities: dict[object, Activity], runtime: Runtime) -> Iterator[None]:
    key = object()
    activities[key] = _activity(runtime)
    try:
        yield
    finally:
        del activities[key]


def _activity(runtime: Runtime) -> Activity:
    return Activity(os.getpid(), runtime.scope(), runtime.current_task())
