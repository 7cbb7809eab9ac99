"""Work beside a scenario."""

import threading
from collections.abc import Callable
from concurrent.futures import Future


def in_background[T](action: Callable[[], T]) -> Future[T]:
    """Runs the action in a thread that does not delay the end of the program."""
    future: Future[T] = Future()
    threading.Thread(target=complete, args=[future, action], daemon=True).start()
    return future


def complete[T](future: Future[T], action: Callable[[], T]) -> None:
    """Runs the action, and stores its result or error in the future."""
    try:
        future.set_result(action())
    except BaseException as error:  # noqa: BLE001 - raised again by future.result(); `pytest.skip` raises no Exception
        future.set_exception(error)
