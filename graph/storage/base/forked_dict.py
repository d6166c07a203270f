"""Copy-on-write dictionaries, whose cost of copying does not grow with their size.

A small dictionary is simply copied, because a plain ``dict`` is the fastest to read. The copies of
a large dictionary share it, and each stores its own changes in an overlay. A full overlay is merged
into a new shared dictionary.
"""

from collections.abc import ItemsView, Iterator, MutableMapping, ValuesView
from typing import Any

# The maximum number of keys that a fork copies. Copying them takes about a microsecond.
COPIED_MAX = 128  # tuning only; tests vary it from 1 to 4


def forked[K, V](mapping: MutableMapping[K, V]) -> MutableMapping[K, V]:
    """Return a writable copy of ``mapping``.

    The original must not be changed afterwards, unless it is a ``Layered``.
    """
    if type(mapping) is dict:
        return mapping.copy() if len(mapping) <= COPIED_MAX else Layered(mapping, {}, len(mapping))
    assert isinstance(mapping, Layered)
    return mapping.copy()


class Layered[K, V](MutableMapping[K, V]):
    """A shared, read-only dictionary with an overlay of changes. Keys keep insertion order."""

    __slots__ = ("_changes", "_count", "_shared")

    def __init__(self, shared: dict[K, V], changes: dict[K, V], count: int) -> None:
        self._shared = shared
        self._changes = changes
        self._count = count

    def copy(self) -> Layered[K, V]:
        return Layered(self._shared, self._changes.copy(), self._count)

    def folded(self) -> dict[K, V]:
        """The contents as a plain dictionary, which must not be changed."""
        return self._shared | self._changes if self._changes else self._shared

    def get(self, key: K, default: Any = None) -> Any:
        changes = self._changes
        return changes[key] if key in changes else self._shared.get(key, default)

    def __getitem__(self, key: K) -> V:
        changes = self._changes
        return changes[key] if key in changes else self._shared[key]

    def __contains__(self, key: object) -> bool:
        return key in self._shared or key in self._changes

    def __setitem__(self, key: K, value: V) -> None:
        if key not in self._changes:
            self._count += key not in self._shared
            if len(self._changes) >= COPIED_MAX:
                self._shared = self.folded()
                self._changes = {}
        self._changes[key] = value

    def __delitem__(self, key: K) -> None:
        if key in self._shared:
            self._shared = self._shared | self._changes
            self._changes = {}
            del self._shared[key]
        else:
            del self._changes[key]
        self._count -= 1

    def __iter__(self) -> Iterator[K]:
        return iter(self.folded())

    def values(self) -> ValuesView[V]:
        return self.folded().values()

    def items(self) -> ItemsView[K, V]:
        return self.folded().items()

    def __len__(self) -> int:
        return self._count
