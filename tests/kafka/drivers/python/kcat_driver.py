"""Drives kcat, with one process for each command. kcat cannot set timestamps or administer topics."""

import re
import subprocess
import threading

from jobs import Job, librdkafka_settings, serve

# kcat has no format for a header's value, and gives all messages the same headers. So the key is reported in its place.
FORMAT = r"%p\t%o\t%T\t%k\t%s\t%k\n"


def kcat(job: Job, *arguments: str) -> list[str]:
    # By default kcat waits only five seconds for metadata and offsets.
    return ["kcat", "-m60", *(f"-X{name}={value}" for name, value in librdkafka_settings(job).items()), *arguments]


def produce(job: Job) -> None:
    messages = list(job.messages())
    lines = b"".join(b"%s:%s\n" % (key, value) for _, key, value in messages)
    command = kcat(job, "-P", "-t", job.topic, "-K:", "-vv")
    result = subprocess.run(command, input=lines, stderr=subprocess.PIPE, check=False)
    receipts = re.findall(rb"Message delivered to partition (\d+) \(offset (-?\d+)\)", result.stderr)
    if result.returncode or len(receipts) != len(messages):
        raise RuntimeError(result.stderr.decode())
    # Receipts do not name their message. They are in the order of the input if the topic has one partition.
    for message, (partition, offset) in zip(messages, receipts, strict=True):
        job.report("acked", partition, offset, message.value)


def consume(job: Job) -> None:
    follow(job, "-G", job.options["group"], job.topic)


def read(job: Job) -> None:
    follow(job, "-C", "-t", job.topic, "-p0", "-o", f"s@{job.options['time']}" if "time" in job.options else "beginning")


def follow(job: Job, *arguments: str) -> None:
    def terminate() -> None:
        job.stopped.wait()
        process.terminate()

    with subprocess.Popen(kcat(job, "-quf", FORMAT, *arguments), stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as process:
        threading.Thread(target=terminate).start()
        for line in process.stdout or []:
            job.report("record", line.rstrip(b"\n"))
    if process.returncode:
        raise RuntimeError(f"kcat exited with {process.returncode}")


serve(produce, consume, read)
