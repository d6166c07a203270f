"""Assigns small integers to the names of labels, relationship types and property keys.

A name gets the next number when a write set first uses it and keeps it for ever, so the numbers are
the same on every server. A ``Names`` is immutable: a new name makes a new object, and roots that
share the old one are not disturbed. If there are many names, the new object shares the older ones
and copies only the latest.
"""

from collections.abc import Iterable, Iterator, MutableMapping, Sequence
from itertools import chain
from typing import Any

from rayft.graph.errors import LimitError
from rayft.graph.limits import CATALOG_NAMES_MAX
from rayft.graph.storage.base.forked_dict import COPIED_MAX, Layered, forked

# The label and the properties that say whose rows an entity stands for (``library/provenance.py``).
MERGED = "RayftMerged"
PART = "rayftPart"
ROWS = "rayftRows"
# ``SET n = map`` keeps these properties, so that the entity stays its source's.
PROVENANCE_KEYS = frozenset({PART, ROWS})
# A name is similar if it needs at most one edit per three characters. Swapping two adjacent
# characters counts as one edit.
_DISTANCE_MAX = 0.34
_SIMILAR_MAX = 3


def similar_names(unknown: str, known: Iterable[str]) -> list[str]:
    """The few known names of which ``unknown`` may be a misspelling, the nearest first."""
    import rapidfuzz

    matches = rapidfuzz.process.extract(
        unknown,
        list(known),
        scorer=rapidfuzz.distance.OSA.normalized_distance,
        processor=str.lower,
        limit=_SIMILAR_MAX,
        score_cutoff=_DISTANCE_MAX,
    )
    return [name for name, _, _ in matches]


class _NamesWithSharedPrefix(Sequence[str]):
    """A sequence of names: a tuple shared between catalogs, followed by a few newer names."""

    __slots__ = ("latest", "shared")

    def __init__(self, shared: tuple[str, ...], latest: tuple[str, ...]) -> None:
        self.shared = shared
        self.latest = latest

    def __len__(self) -> int:
        return len(self.shared) + len(self.latest)

    def __iter__(self) -> Iterator[str]:
        return chain(self.shared, self.latest)

    def __getitem__(self, number: Any) -> Any:
        if type(number) is slice or number < 0:
            return (self.shared + self.latest)[number]
        place = number - len(self.shared)
        return self.shared[number] if place < 0 else self.latest[place]

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Sequence) and tuple(self) == tuple(other)

    def __hash__(self) -> int:
        return hash(tuple(self))


def _appended(names: Sequence[str], added: list[str]) -> Sequence[str]:
    """Return ``names`` followed by ``added``, without copying a long list of names."""
    shared, latest = (
        (names.shared, names.latest)
        if type(names) is _NamesWithSharedPrefix
        else (tuple(names), ())
    )
    latest += tuple(added)
    # Keep the two parts apart only if the shared one is large and the newer one is still small.
    return (
        _NamesWithSharedPrefix(shared, latest)
        if len(shared) > COPIED_MAX > len(latest)
        else shared + latest
    )


class Names:
    """An immutable catalog of names: ``names[number]`` is a name, and ``ids[name]`` its number.

    ``characters`` is the total length of all names.
    """

    __slots__ = ("__weakref__", "characters", "ids", "names")

    def __init__(self, names: Iterable[str] = ()) -> None:
        self.names: Sequence[str] = tuple(names)
        self.characters = sum(map(len, self.names))
        self.ids: MutableMapping[str, int] = {
            name: number for number, name in enumerate(self.names)
        }

    def __len__(self) -> int:
        return len(self.names)

    def with_names(self, new: Iterable[str]) -> Names:
        """Return a copy that also has the names in ``new``, appending those that are missing.

        Raises ``LimitError`` when the catalog would be larger than ``CATALOG_NAMES_MAX``.
        """
        added = [name for name in dict.fromkeys(new) if name not in self.ids]
        if not added:
            return self
        if len(self.names) + len(added) > CATALOG_NAMES_MAX:
            raise LimitError(
                f"the graph cannot have more than {CATALOG_NAMES_MAX} different labels, types or "
                f"keys of one sort (new: {added[0]!r}); keep varying data in property values",
                code="Neo.ClientError.General.LimitReached",
            )
        grown = Names()
        grown.names, grown.ids = _appended(self.names, added), forked(self.ids)
        grown.characters = self.characters + sum(map(len, added))
        for number, name in enumerate(added, len(self.names)):
            grown.ids[name] = number
        return grown

    def flatten(self) -> None:
        """Copy the names into a plain tuple and dictionary, which are faster to read."""
        if isinstance(ids := self.ids, Layered):
            self.names, self.ids = tuple(self.names), ids.folded()
