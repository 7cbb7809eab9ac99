"""python counter.py NAME: adds one to a counter, and prints its new value."""

import sys

from hark import ConflictError, Hark

hark = Hark()


def increment(name: str) -> int:
    while True:
        current = hark.last("counters", key=name)
        count = int(current.text) + 1 if current else 1
        try:
            hark.publish_if("counters", count, key=name, version=current.version if current else None)
            return count
        except ConflictError:
            continue  # Another program was faster, so read again.


print(increment(sys.argv[1]))
