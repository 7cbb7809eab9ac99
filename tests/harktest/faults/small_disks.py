"""Data directories on file systems of their own, whose size can change.

They need a mount namespace, such as the one that `tests/combinations/run` creates.
"""

import os

from tests.harktest import processes
from tests.harktest.node import Node

ARE_AVAILABLE = "TESTS_MAY_MOUNT" in os.environ
AMPLE_BYTES = 1 << 30


class SmallDisks:
    def __init__(self, nodes: list[Node]) -> None:
        self._nodes = nodes
        for node in nodes:
            node.data.mkdir()
            processes.run(["mount", "-t", "tmpfs", "-o", f"size={AMPLE_BYTES},mode=700", "tmpfs", node.data])

    def resize(self, node: Node, size: int = AMPLE_BYTES) -> None:
        processes.run(["mount", "--options-mode=ignore", "-o", f"remount,size={size}", node.data])

    def close(self) -> None:
        for node in self._nodes:
            processes.run(["umount", node.data])
