"""Creates topics."""

from ._errors import ConflictError
from ._transport import Json, Request, Transport, present


def creation(name: str, layout: Json, config: Json) -> Request:
    return Request("/admin/topics", {"name": name, "config": present(config)} | layout)


async def create_topic(transport: Transport, request: Request) -> bool:
    try:
        await transport.call(request)
    except ConflictError as error:
        if error.code != "topic_exists":
            raise
        return False
    return True
