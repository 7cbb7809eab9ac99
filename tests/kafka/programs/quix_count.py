"""Counts the messages of each key, and publishes the counts.

Usage: quix_count.py SERVERS INPUT OUTPUT DIRECTORY GUARANTEE
"""

import sys

from quixstreams import Application, State


def count(_value: object, state: State) -> str:
    total = state.get("count", 0) + 1
    state.set("count", total)
    return str(total)


servers, source, sink, directory, guarantee = sys.argv[1:]
application = Application(
    servers, consumer_group="count", auto_offset_reset="earliest", state_dir=directory, processing_guarantee=guarantee
)
messages = application.dataframe(application.topic(source, value_deserializer="bytes"))
messages.apply(count, stateful=True).to_topic(application.topic(sink, value_serializer="str"))
application.run()
