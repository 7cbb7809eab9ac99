"""Sends without flushing from processes that end in various ways. The argument is multiprocessing's start method."""

import atexit
import multiprocessing
import os
import sys

from hark import Hark

producer = Hark().producer(os.environ["TOPIC"])


def send(text: str) -> None:
    producer.send(text)


if __name__ == "__main__":
    context = multiprocessing.get_context(sys.argv[1])
    send("before")
    with context.Pool(2, maxtasksperchild=1) as pool:
        pool.map(send, ["pool 0", "pool 1", "pool 2"], chunksize=1)
        pool.close()
        pool.join()
    # The end of this block terminates the worker.
    with context.Pool(1) as pool:
        pool.map(send, ["terminated"])

    atexit.register(send, "at exit")
    send("after")
    raise RuntimeError("planned")
