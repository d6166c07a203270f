"""The primary code of Double Metaphone (Philips 2000), as Apache Commons Codec gives it for APOC.

The library ``metaphone`` needs no compiler, but lacks a few of the algorithm's rules. So a word is
first respelled in a way for which it has the right code.
"""

import re
from functools import lru_cache

from metaphone.metaphone import DoubleMetaphone

_CODE_CHARS = 4
_RESPELLINGS = (
    (re.compile(r"((?:^|[AEOU])CH)$"), r"\1H"),
    (re.compile(r"^JOSE$"), "HOSE"),
    (re.compile(r"UMB(?=$|ER)"), "UMM"),
    (re.compile(r"^([^BHD]?[AEOUY])GH"), r"\1QH"),
)


class _Encoder(DoubleMetaphone):  # type: ignore[misc]
    """Skips a character that has no rule, for which the library would repeat its last sound."""

    def __setattr__(self, name: str, value: object) -> None:
        super().__setattr__(name, value)
        if name == "position":
            self.next = None, 1


@lru_cache(maxsize=4_096)
def primary_code(word: str) -> str:
    word = word.upper()
    for pattern, spelling in _RESPELLINGS:
        word = pattern.sub(spelling, word)
    return str(_Encoder().parse(word)[0][:_CODE_CHARS])
