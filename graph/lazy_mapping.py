"""A mapping that loads its entries on first use, to reduce start-up time."""

from collections.abc import Callable, Iterator, Mapping


class LazyMapping[V](Mapping[str, V]):
    """A mapping whose entries are loaded by calling ``load`` on first use.

    ``at_hand`` is a subset of the entries that can be looked up without loading the rest.

    Threads may share the mapping, in which case ``load`` may be called more than once.
    """

    def __init__(
        self, load: Callable[[], Mapping[str, V]], at_hand: Mapping[str, V] | None = None
    ) -> None:
        self._load = load
        self._at_hand = at_hand or {}
        self._loaded: Mapping[str, V] | None = None

    def _all(self) -> Mapping[str, V]:
        if self._loaded is None:
            self._loaded = self._load()
        return self._loaded

    def __getitem__(self, key: str) -> V:
        return self._at_hand[key] if key in self._at_hand else self._all()[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._all())

    def __len__(self) -> int:
        return len(self._all())
