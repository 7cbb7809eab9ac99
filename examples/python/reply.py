"""python reply.py: answers each request. Several instances share the requests."""

from hark import Hark

Hark().respond("upper", lambda request: request.text.upper())
