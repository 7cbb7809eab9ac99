"""A limit of 512 MiB on the memory of a node."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.harktest.processes import Command

MIB = 1 << 20
LIMIT_BYTES = 512 * MIB
# The equivalent under `ulimit -v`, which also counts memory that is only mapped; see docs/limits.md.
ADDRESS_SPACE_BYTES = 896 * MIB


@contextmanager
def memory_limit() -> Iterator[Command]:
    """Yields a wrapper for a node that limits its memory: with cgroup v1 or v2 if possible, else with `ulimit -v`."""
    for root, setting in [("/sys/fs/cgroup/memory", "memory.limit_in_bytes"), ("/sys/fs/cgroup", "memory.max")]:
        group = Path(root, f"hark-test-{os.getpid()}")
        try:
            if _create_cgroup(group, setting):
                yield _wrapper(f"echo $$ > {group}/cgroup.procs")
                return
        finally:
            with suppress(OSError):
                group.rmdir()
    yield _wrapper(f"ulimit -v {ADDRESS_SPACE_BYTES // 1024}")


def _wrapper(limit: str) -> Command:
    return ["sh", "-ec", f'ulimit -c 0; {limit}; exec "$0" "$@"']


def _create_cgroup(group: Path, setting: str) -> bool:
    with suppress(OSError):
        group.mkdir()
        # Unlike "w", this mode fails in an ordinary directory.
        with (group / setting).open("r+") as file:
            file.write(str(LIMIT_BYTES))
        return True
    return False
