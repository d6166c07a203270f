"""Bookmarks: a place in the log, as clients see it (``rayft:v1:815``)."""

from __future__ import annotations

import re

__all__ = ["bookmark_of", "index_of"]

_FORM = re.compile(r"rayft:v1:(\d{1,18})\Z")


def bookmark_of(index: int) -> str:
    """The bookmark of a log index."""
    return f"rayft:v1:{index}"


def index_of(bookmark: str) -> int | None:
    """The log index in a bookmark; None if it is none of ours."""
    match = _FORM.match(bookmark)
    return None if match is None else int(match[1])
