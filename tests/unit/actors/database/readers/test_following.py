"""Which read index serves which request."""

from __future__ import annotations

from typing import Any
from unittest.mock import Mock

from rayft.actors.database.readers.following import Following, Waiting
from rayft.actors.database.readers.messages import IndexWanted


def test_a_read_index_serves_only_the_reads_that_came_before_the_question() -> None:
    follower, sent, served = Mock(), list[Any](), list[Any]()
    follower.replica.applied_index = 7
    following = Following(follower, None, Mock(), sent.append, lambda: None)
    reads = [Mock(), Mock(), Mock()]
    for read in reads:
        following.add(Waiting(read, lambda context, _: served.append(context), 0.0))
        following.serve()
    for expected in (reads[:1], reads):
        following.on_index(7)
        following.serve()
        assert served == expected
    assert sent == [IndexWanted()] * 2
