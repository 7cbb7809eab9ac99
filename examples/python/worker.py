"""python worker.py: runs the jobs of the topic `mail`. A job is done when `send` returns, and is retried when it raises."""

from hark import Hark, Job


def send(job: Job) -> None:
    print("sent to", job.json()["to"].lower(), flush=True)


Hark().work("mail", "senders", send, concurrency=4)
