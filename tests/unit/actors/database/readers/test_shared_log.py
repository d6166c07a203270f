"""What readers find on a shared log, whatever the server has written since."""

import sys

import pytest

from rayft.actors.database.readers import shared_log
from rayft.actors.database.readers.shared_log import SHARED_LOG_BYTES, PostedState, SharedLog
from rayft.actors.raft.messages import Entry, EntryKind

POSTING = PostedState(7, 1.5, float("-inf"))


def entries(first: int, last: int, size: int = 3) -> list[Entry]:
    return [Entry(i, 2, EntryKind.COMMAND, bytes([i % 256]) * size) for i in range(first, last + 1)]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has a shared_log")
def test_another_mapping_shows_what_is_posted() -> None:
    own = shared_log.create_shared_log()
    other = shared_log.open_shared_log(own.path)
    assert other.posting() is None and shared_log.open_shared_log("") is None
    own.post(POSTING, entries(5, 7))
    assert other.posting() == POSTING
    assert [other.entries(after, 9) for after in (3, 4, 6)] == [[], entries(5, 7), entries(7, 7)]


@pytest.mark.parametrize(
    ("count", "size"),
    [
        (shared_log.SLOTS + 1, 1),
        (9, shared_log.ENTRY_BYTES_MAX),
        (1, shared_log.ENTRY_BYTES_MAX + 1),
    ],
    ids=["its slot is used again", "its data is overwritten", "it is too large"],
)
def test_an_entry_that_is_gone_is_not_found(count: int, size: int) -> None:
    own = SharedLog(bytearray(SHARED_LOG_BYTES))
    own.post(POSTING, entries(1, count, size))
    assert own.entries(0, count) == [] and own.entries(1, count) == entries(2, count, size)


def test_a_posting_that_is_half_written_is_not_read() -> None:
    memory = bytearray(SHARED_LOG_BYTES)
    own = SharedLog(memory)
    own.post(POSTING, ())
    before = bytes(memory[:8])
    own.post(PostedState(8, 2.5, 0.0), ())
    memory[:8] = before
    assert own.posting() is None
