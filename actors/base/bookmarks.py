"""Bookmarks: positions in a group's log, in the form that clients see (``rayft:v1:815``).

The number in a bookmark is ``group * 10**14 + log_index``. So a bookmark of the first group is its
bare index, and a program can keep any bookmark as an integer.

A bookmark says nothing about the logs of other groups. A read that has a bookmark of another group
is therefore linearizable, and so includes whatever its client has seen in any database.
"""

import re

# The range of bookmark numbers for each group. At 30,000 entries a second it lasts a hundred years.
INDEXES_PER_GROUP = 10**14
# The number that results from joining bookmarks of different Raft groups. It lies in the range of a
# group that no cluster has.
_SEVERAL = 10**18 - 1
_FORM = re.compile(r"rayft:v1:(\d{1,18})\Z")


def bookmark_of(index: int, group: int = 0) -> str:
    """The bookmark of an index in a group's log."""
    return f"rayft:v1:{group * INDEXES_PER_GROUP + index}"


def index_of(bookmark: str) -> int | None:
    """Parse a bookmark into its number, which encodes group and log index; None if malformed."""
    match = _FORM.match(bookmark)
    return None if match is None else int(match[1])


def number_of(bookmark: object) -> int | None:
    """The number of a bookmark that a person gives: as text or as that number; None if neither."""
    text = str(bookmark).strip().lower()
    return index_of(text if ":" in text else f"rayft:v1:{text}")


def joined(one: int, other: int) -> int:
    """Combine two bookmark numbers into one that covers the writes of both.

    The number 0 means that there is no bookmark.
    """
    is_mixed = one and other and one // INDEXES_PER_GROUP != other // INDEXES_PER_GROUP
    return _SEVERAL if is_mixed else max(one, other)


def place_of(number: int) -> tuple[int, int]:
    """Decode a bookmark's number into its Raft group and its log index."""
    return divmod(number, INDEXES_PER_GROUP)
