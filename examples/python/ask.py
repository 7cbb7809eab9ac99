"""python ask.py TEXT: sends a request, and prints the reply."""

import sys
from uuid import uuid4

from hark import Hark

hark, inbox = Hark(), uuid4().hex
replies = hark.subscribe("replies", key=inbox, timeout=30)
hark.publish("requests", sys.argv[1], key=inbox)
print(next(replies).text)
