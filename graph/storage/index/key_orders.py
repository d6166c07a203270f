"""Orders over the distinct keys of an index: what answers more than equality.

An index finds one key by hashing (``index_entries.py``). What asks for many keys at once goes
through one of three orders, according to the kind of the index:

* ``SortedRuns``: ranges of one property, in sorted runs of at most 16,384 keys. Only keys of one
  *family* compare (numbers; strings; dates; ...), as Cypher's ``<`` has it, so each run holds one
  family. A range bisects every run.
* ``Prefixes``: of an index on several properties, the keys that begin with given values.
* ``Texts``: strings that contain something. The keys of a run stand one after the other in one long
  string with a separator between them; searching that is a single call that runs at the speed of
  memory, and the place that it finds tells the key. No key is missed whatever it holds; a match
  may reach over a separator if the text sought has one, so what is found is checked by the reader.

An order is made when it is first asked for and takes in later keys when it is asked again. Runs
are small so that making one holds the interpreter lock for a few milliseconds only. One thread adds
at a time; others may read meanwhile, since lists of runs are exchanged and never changed.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import Any

from rayft.graph.storage.keys import Key
from rayft.graph.storage.layers import Layers

__all__ = ["Prefixes", "SortedRuns", "Texts", "family", "next_text"]

_RUN_KEYS = 16_384
_RUN_CHARS = 1 << 18
_LAST_CHARACTER = "\U0010ffff"
_MOMENTS = frozenset(("boolean", "date", "date-time", "local date-time", "local time", "time"))
_FAMILIES: dict[type, str] = {str: "string", int: "number", float: "number", bytes: "bytes"}


def family(key: Any) -> str | None:
    """Keys of one family are ordered as ``<`` orders their values; None: there is no order."""
    name = _FAMILIES.get(type(key))
    if name is None and type(key) is tuple and key[0] in _MOMENTS:
        return str(key[0])
    return name


def next_text(text: str) -> str | None:
    """The least string that is greater than all that begin with ``text``; None if there is none."""
    text = text.rstrip(_LAST_CHARACTER)
    return text[:-1] + chr(ord(text[-1]) + 1) if text else None


class SortedRuns:
    """Keys of one property, by family."""

    __slots__ = ("_runs",)

    def __init__(self) -> None:
        self._runs: dict[str, list[list[Any]]] = {}

    def add(self, keys: list[Any]) -> None:
        """Take in keys that are not here yet; those without an order are passed over."""
        for name, members in _by_family(keys).items():
            runs: list[list[Any]] = []
            for run in self._runs.get(name, ()):
                if len(run) < _RUN_KEYS:
                    members = run + members
                else:
                    runs.append(run)
            starts = range(0, len(members), _RUN_KEYS)
            runs += [sorted(members[start : start + _RUN_KEYS]) for start in starts]
            self._runs[name] = runs

    def between(self, low: Any, low_inclusive: bool, high: Any, high_inclusive: bool) -> list[Key]:
        """Keys between two of one family, in no order; None stands for no bound on that side."""
        found: list[Key] = []
        for run in self._runs.get(family(low if low is not None else high) or "", ()):
            first, last = 0, len(run)
            if low is not None:
                first = bisect_left(run, low) if low_inclusive else bisect_right(run, low)
            if high is not None:
                last = bisect_right(run, high) if high_inclusive else bisect_left(run, high)
            found += run[first:last]
        return found


def _by_family(keys: list[Any]) -> dict[str, list[Any]]:
    kinds = set(map(type, keys))
    if kinds == {str}:
        return {"string": keys}
    if kinds <= {int, float}:
        return {"number": keys}
    found: dict[str, list[Any]] = {}
    for key in keys:
        name = family(key)
        if name is not None:
            found.setdefault(name, []).append(key)
    return found


class Prefixes:
    """Keys of several properties: all of them, by their first value, by their first two, ..."""

    __slots__ = ("_keys",)

    def __init__(self) -> None:
        self._keys: Layers[Key, list[Key]] = Layers()

    def add(self, keys: list[Any]) -> None:
        """Take in keys that are not here yet."""
        for key in keys:
            for length in range(len(key)):
                begin = key[:length]
                known = self._keys.get(begin)
                if known is None:
                    self._keys.add(begin, [key])
                else:
                    known.append(key)

    def beginning(self, begin: tuple[Key, ...]) -> list[Any]:
        """All keys whose first values are ``begin``."""
        found = self._keys.get(begin)
        return [] if found is None else found.copy()


class _Run:
    """Some strings in one, each between two separators."""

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
    """Strings, by what they contain."""

    __slots__ = ("_runs",)

    def __init__(self) -> None:
        self._runs: tuple[_Run, ...] = ()

    def add(self, keys: list[Any]) -> None:
        """Take in strings that are not here yet."""
        runs = self._runs
        if runs and len(runs[-1].text) < _RUN_CHARS:
            keys = runs[-1].keys + keys
            runs = runs[:-1]
        self._runs = (*runs, *[_Run(part) for part in _parts(keys)])

    def search(self, operator: str, text: str) -> list[Key]:
        """At least all keys for which ``key operator text`` holds.

        ``operator``: ``CONTAINS``, ``STARTS WITH`` or ``ENDS WITH``.
        """
        if not text:
            return [key for run in self._runs for key in run.keys]
        if operator == "STARTS WITH":
            text = "\0" + text
        elif operator == "ENDS WITH":
            text += "\0"
        return [key for run in self._runs for key in run.find(text)]


def _parts(keys: Sequence[str]) -> Iterator[list[str]]:
    """The keys in lists of about ``_RUN_CHARS`` characters."""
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
