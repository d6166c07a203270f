"""A place and a running cluster for the tests beside this file; all of it is gone afterwards."""

from collections.abc import Iterator

import pytest
from running import Cluster, Place, new_place, started_cluster


@pytest.fixture
def place() -> Iterator[Place]:
    """An empty place, for one test."""
    with new_place() as new:
        yield new


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """Three servers, started as a newcomer would start them, for all tests of a module."""
    with started_cluster() as running:
        yield running
