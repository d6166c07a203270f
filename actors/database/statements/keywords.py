"""Guesses from its keywords whether a statement writes, without parsing it."""

import re
from functools import lru_cache
from typing import Final

# Only a prefix of this length is searched, which keeps the cache within a few MiB.
CHARS_MAX: Final = 2_048

# A keyword counts unless it is a property, a label, a parameter or a key of a map.
_WRITING: Final = re.compile(
    r"(?<![.:$])\b(?:create|merge|set|delete|remove|insert|drop|foreach)\b(?!\s*:)", re.IGNORECASE
)


def may_write(query: str) -> bool:
    """Whether a query has a writing keyword. Use this only where a wrong guess just costs time."""
    return _has_keyword(query[:CHARS_MAX])


@lru_cache(maxsize=4_096)
def _has_keyword(text: str) -> bool:
    return _WRITING.search(text) is not None
