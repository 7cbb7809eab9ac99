"""python chat.py ROOM NAME: prints the room's last 50 messages and all later ones, and sends each line of input."""

import sys
from threading import Thread

from hark import Hark

room, name = sys.argv[1:]
hark = Hark()


def show() -> None:
    for message in hark.subscribe("chat", key=room, start="last:50"):
        print(message.data.decode(errors="replace"), flush=True)


Thread(target=show, daemon=True).start()
for line in sys.stdin:
    hark.publish("chat", f"{name}: {line.rstrip()}", key=room)
