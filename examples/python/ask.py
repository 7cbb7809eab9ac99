"""python ask.py TEXT: sends a request, and prints the reply."""

import sys

from hark import Hark

print(Hark().request("upper", sys.argv[1]).text)
