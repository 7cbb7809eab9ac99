"""Assertions, and waiting for a condition with a deadline."""

import time
from collections.abc import Callable

from .options import OPTIONS


class Failure(Exception):
    """A check failed."""


class NotYet(Failure):
    """A check failed, but may pass later."""


def expect(actual: object, expected: object, what: str) -> None:
    if actual != expected:
        raise NotYet(f"{what}: expected {brief(expected)}, got {brief(actual)}")


def expect_none[T](found: list[T] | set[T], what: str) -> None:
    if found:
        raise NotYet(f"{len(found)} {what}: {brief(found)}")


def eventually[T](check: Callable[[], T]) -> T:
    """Repeats the check while it raises NotYet."""
    deadline = time.monotonic() + OPTIONS.deadline
    pause = 0.1
    while True:
        try:
            return check()
        except NotYet as error:
            if time.monotonic() > deadline:
                raise Failure(f"after {OPTIONS.deadline} s: {error}") from None
        time.sleep(pause)
        pause = min(pause * 1.5, 0.7)


def until(what: str, condition: Callable[[], object]) -> None:
    eventually(lambda: expect(bool(condition()), True, what))


def brief(value: object) -> str:
    text = repr(value)
    return text if len(text) <= 1000 else f"{text[:700]} … {text[-300:]}"
