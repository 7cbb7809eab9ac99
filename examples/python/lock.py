"""python lock.py NAME SECONDS: takes a lock for that long, and then saves a line of its input, unless it has lost the lock."""

import sys
import time
from contextlib import suppress

from hark import ConflictError, Hark

hark = Hark()


def acquire(name: str, seconds: float) -> tuple[int, str | None]:
    """Waits until the lock is free or has expired. Returns a fencing token above all earlier ones, and the lock's version."""
    while True:
        lock = hark.last("locks", key=name)
        state = lock.json() if lock else {"token": 0, "until": 0}
        if state["until"] <= time.time():
            token = state["token"] + 1
            taken = {"token": token, "until": time.time() + seconds}
            with suppress(ConflictError):
                return token, hark.publish_if("locks", taken, key=name, version=lock.version if lock else None).version
        time.sleep(0.1)


def release(name: str, token: int, version: str | None) -> None:
    # A conflict means that another program holds the lock by now.
    with suppress(ConflictError):
        hark.publish_if("locks", {"token": token, "until": 0}, key=name, version=version)


def save(name: str, text: str, token: int) -> bool:
    """Writes the resource that the lock protects, unless a later holder has written it."""
    while True:
        stored = hark.last("documents", key=name)
        if stored and stored.json()["token"] > token:
            return False
        with suppress(ConflictError):
            hark.publish_if("documents", {"token": token, "text": text}, key=name, version=stored.version if stored else None)
            return True


def main(name: str, seconds: float) -> None:
    token, version = acquire(name, seconds)
    print("locked with token", token, flush=True)
    print("saved" if save(name, input(), token) else "fenced", flush=True)
    release(name, token, version)


main(sys.argv[1], float(sys.argv[2]))
