"""Which read index serves which request."""

from typing import Any
from unittest.mock import Mock

from rayft.actors.database.readers.following import Following, Waiting
from rayft.actors.database.readers.messages import IndexWanted


def test_a_read_index_serves_only_the_reads_that_came_before_the_question() -> None:
    follower, sent, served = Mock(), list[Any](), list[Any]()
    follower.replica.applied_index = 7
    following = Following(follower, None, Mock(), lambda: 1.0, sent.append, lambda: None)
    reads = [Mock(), Mock(), Mock()]
    for read in reads:
        following.add(Waiting(read, lambda context, _: served.append(context), 0.0))
        following.serve()
    for number, expected in enumerate((reads[:1], reads), 1):
        following.on_index(number, 7)
        following.serve()
        assert served == expected
    assert sent == [IndexWanted(1), IndexWanted(2)]


def test_a_read_does_not_wait_for_an_earlier_question_to_a_distant_leader() -> None:
    follower, sent, served, times = Mock(), list[Any](), list[Any](), [1.0]
    follower.replica.applied_index = 7
    following = Following(follower, None, Mock(), lambda: times[-1], sent.append, lambda: None)
    reads = [Mock(), Mock(), Mock()]
    for read in reads:
        following.add(Waiting(read, lambda context, _: served.append(context), 0.0))
        following.serve()
        if read is reads[0]:
            times.append(1.04)
            following.on_index(1, 7)
    assert sent == [IndexWanted(1), IndexWanted(2), IndexWanted(3)]
    following.on_index(2, 7)
    following.serve()
    assert served == reads[:2]
