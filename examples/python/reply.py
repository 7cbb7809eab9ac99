"""python reply.py: answers each request, under its key. Several instances share the requests."""

from hark import Hark

hark = Hark()
hark.work("requests", "upper", lambda job: hark.publish("replies", job.text.upper(), key=job.key))
