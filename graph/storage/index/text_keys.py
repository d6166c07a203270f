"""The distinct strings of a text index, searched by what they contain.

The keys of a run stand one after the other in one long string with a separator between them;
searching that is a single call that runs at the speed of memory, and the place that it finds tells
the key. No key is missed whatever it holds; a match may reach over a separator if the text sought
has one, so what is found is checked by the reader.

``Texts`` is filled when it is first asked for and takes in later keys when it is asked again. Runs
are small so that making one holds the interpreter lock for a few milliseconds only. One thread adds
at a time; others may read meanwhile, since tuples of runs are exchanged and never changed.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import Any

__all__ = ["Texts"]

_RUN_CHARS = 1 << 18


class _TextRun:
    """Strings of a text index joined into one, with a separator around each."""

    __slots__ = ("keys", "places", "text")

    def __init__(self, keys: list[str]) -> None:
        self.keys = keys
        self.text = "\0" + "\0".join(keys) + "\0"
        # Where the separator before each key stands, and the last one of all.
        self.places = list(accumulate((len(key) + 1 for key in keys), initial=0))

    def find(self, part: str) -> Iterator[str]:
        place = self.text.find(part)
        while place >= 0:
            number = bisect_right(self.places, place) - 1
            if number >= len(self.keys):
                return
            yield self.keys[number]
            place = self.text.find(part, self.places[number + 1])


class Texts:
    """The distinct strings of a text index, searchable by prefix, suffix and substring."""

    __slots__ = ("_runs",)

    def __init__(self) -> None:
        self._runs: tuple[_TextRun, ...] = ()

    def add(self, keys: list[Any]) -> None:
        """Add strings that the index does not have yet."""
        runs = self._runs
        if runs and len(runs[-1].text) < _RUN_CHARS:
            keys = runs[-1].keys + keys
            runs = runs[:-1]
        self._runs = (*runs, *[_TextRun(part) for part in _parts(keys)])

    def search(self, operator: str, text: str) -> Iterator[str]:
        """Yield a superset of the strings for which ``key operator text`` holds.

        ``operator``: ``CONTAINS``, ``STARTS WITH`` or ``ENDS WITH``.
        """
        if not text:
            return (key for run in self._runs for key in run.keys)
        if operator == "STARTS WITH":
            text = "\0" + text
        elif operator == "ENDS WITH":
            text += "\0"
        return (key for run in self._runs for key in run.find(text))


def _parts(keys: Sequence[str]) -> Iterator[list[str]]:
    """Split the keys into lists of about ``_RUN_CHARS`` characters."""
    part: list[str] = []
    size = 0
    for key in keys:
        part.append(key)
        size += len(key) + 1
        if size >= _RUN_CHARS:
            yield part
            part, size = [], 0
    if part:
        yield part
