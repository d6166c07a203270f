"""A dictionary that grows without pauses.

Resizing a Python dictionary with millions of keys takes half a second or more, and blocks all other
threads. A single insert could thus stall a server. ``Layers`` is a sequence of dictionaries of
bounded size. Each key is in one of them; inserts go to the newest, and lookups try the newest
first. Bulk operations work in batches, between which other threads run.
"""

from collections.abc import Collection, Hashable, Iterator, Sequence
from itertools import islice

# Two thirds of 2^20. With more keys, a dictionary would be resized beyond a million slots, which
# takes about 15 ms.
LAYER_KEYS_MAX = 699_050  # tuning only; tests vary it from 5 to 16
# The batch size of bulk operations. It is small because a request passes through about ten threads,
# and each of them may have to wait for one batch to release the interpreter lock.
SLICE_KEYS = 16_384  # tuning only; tests vary it from 2 to 5
# The same for short keys that stay in buffers, which take a fraction of the time.
SLICE_ARRAY_KEYS = 65_536  # tuning only; tests vary it from 2 to 16


class Layers[K: Hashable, V]:
    """A dictionary made of several bounded ones, so that it never pauses to grow.

    One thread may write while others read. No value may be None.
    """

    __slots__ = ("_layers", "_older")

    def __init__(self) -> None:
        self._layers: tuple[dict[K, V], ...] = ({},)  # the newest first
        self._older = 0  # the number of keys in all layers but the newest

    def __len__(self) -> int:
        return self._older + len(self._layers[0])

    def get(self, key: K) -> V | None:
        for layer in self._layers:
            found = layer.get(key)
            if found is not None:
                return found
        return None

    def get_many(self, keys: Sequence[K]) -> list[V | None]:
        """Look up many keys, with None for each one that is absent."""
        if len(keys) <= SLICE_KEYS:
            return self._get_slice(keys)
        found: list[V | None] = []
        for start in range(0, len(keys), SLICE_KEYS):
            found += self._get_slice(keys[start : start + SLICE_KEYS])
        return found

    def _get_slice(self, keys: Sequence[K]) -> list[V | None]:
        newest, *others = self._layers
        found = list(map(newest.get, keys))
        for layer in others:
            if None not in found:
                break
            get = layer.get
            found = [
                get(key) if value is None else value for key, value in zip(keys, found, strict=True)
            ]
        return found

    def items(self) -> Iterator[tuple[K, V]]:
        """Yield all (key, value) pairs, in unspecified order."""
        for layer in self._layers:
            yield from layer.items()

    def __setitem__(self, key: K, value: V) -> None:
        for layer in self._layers:
            if key in layer:
                layer[key] = value
                return
        self.add(key, value)

    def add(self, key: K, value: V) -> None:
        """Add a key that is known to be new."""
        newest = self._layers[0]
        if len(newest) >= LAYER_KEYS_MAX:
            self._older += len(newest)
            newest = {}
            self._layers = (newest, *self._layers)
        newest[key] = value

    def isdisjoint(self, keys: Collection[K]) -> bool:
        """Whether none of ``keys`` is in the dictionary."""
        rest = iter(keys)
        for _ in range(0, len(keys), SLICE_KEYS):
            part = list(islice(rest, SLICE_KEYS))
            if not all(layer.keys().isdisjoint(part) for layer in self._layers):
                return False
        return True

    def add_many(self, keys: Sequence[K], values: Sequence[V]) -> None:
        """Add at most ``SLICE_KEYS`` distinct keys that are known to be new."""
        room = LAYER_KEYS_MAX - len(self._layers[0])
        if room < len(keys):
            for key, value in zip(keys, values, strict=True):
                self.add(key, value)
        else:
            self._layers[0].update(zip(keys, values, strict=True))
