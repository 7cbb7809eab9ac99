"""Sends or reports the unconfirmed messages of all producers when the process ends. A normal exit waits for their threads."""

import atexit
import os
import signal
import threading
import time
from contextlib import suppress

from ._outbox import outboxes
from ._runtime import BlockingRuntime


def delay_termination() -> None:
    """Handles SIGTERM if the application does not. Container engines send it, and so does the end of `with Pool()`."""
    if threading.current_thread() is threading.main_thread() and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
        # A subinterpreter cannot handle signals.
        with suppress(ValueError):
            signal.signal(signal.SIGTERM, _terminate)


def _terminate(number: int, frame: object) -> None:
    """Waits for the senders' threads, and then ends as by default. It takes no lock, because the interrupted code may hold it."""
    signal.signal(number, signal.SIG_DFL)
    began = time.monotonic()
    try:
        for it in outboxes():
            has_thread = isinstance(it.transport.runtime, BlockingRuntime)
            while has_thread and it.unsettled > 0 and time.monotonic() < began + it.transport.timeout:
                time.sleep(0.01)
    finally:
        _report_unsettled()
        os.kill(os.getpid(), number)


@atexit.register
def _report_unsettled() -> None:
    for it in outboxes():
        it.report_unsettled()
