"""Requests and replies, on a topic and its companion `TOPIC.replies`."""

from collections.abc import Awaitable, Callable
from contextlib import suppress

from ._errors import HarkError, InvalidError, Reject
from ._messages import Job, Message
from ._runtime import log
from ._topics import creation
from ._transport import Transport, milliseconds

# The time in seconds for which the topics that a request creates keep their messages.
RETENTION = 3600
# A responder's handler gets a few quick attempts, and then the caller gets its error.
ATTEMPTS = 3
RETRY_DELAY = 0.2

Send = Callable[[object, dict[str, str] | None], Awaitable[object]]


async def create_topics(transport: Transport, topic: str) -> None:
    """Gives both topics a retention. If that fails, publishing creates them without one."""
    for name in topic, f"{topic}.replies":
        with suppress(HarkError):
            await transport.call_once(creation(name, {}, {"retention_ms": milliseconds(RETENTION)}))


def check_reply(reply: Message) -> Message:
    if "rejected" in reply.headers:
        raise InvalidError("responder_failed" if reply.headers["rejected"] == "failed" else "rejected", reply.text)
    return reply


async def reply_to(job: Job, handling: Awaitable[object], send: Send) -> None:
    headers = None
    try:
        value = await handling
    except Reject as error:
        value = str(error)
        headers = {"rejected": "true"}
    except Exception as error:
        if job.attempt < ATTEMPTS:
            raise
        log.warning("the request %s/%d@%d failed", job.topic, job.partition, job.offset, exc_info=True)
        value = f"{type(error).__name__}: {error}"
        headers = {"rejected": "failed"}

    try:
        await send(value, headers)
    except (InvalidError, TypeError, ValueError, RecursionError) as error:
        # Another attempt would repeat the handler's effects, and fail in the same way.
        log.warning("the reply to %s/%d@%d cannot be published: %s", job.topic, job.partition, job.offset, error)
        await send(f"the reply cannot be published: {error}", {"rejected": "true"})
