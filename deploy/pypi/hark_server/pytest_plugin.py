"""The fixtures for pytest, which loads this module through the package's entry point."""

import sys
from collections.abc import Iterator

import pytest

from . import Node


@pytest.fixture
def hark_options() -> list[str]:
    """The options of `hark serve` for `hark_node`. Override this fixture to change them."""
    return []


@pytest.fixture
def hark_node(hark_options: list[str], monkeypatch: pytest.MonkeyPatch) -> Iterator[Node]:
    """An empty Hark node for one test, with the addresses `url`, `kafka` and `mqtt`. HARK_SERVER names it."""
    with Node(*hark_options) as node:
        monkeypatch.setenv("HARK_SERVER", node.url)
        yield node
    # pytest shows this in the report of a test that has failed.
    sys.stderr.write(node.messages())
