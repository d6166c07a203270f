"""The metadata of a transaction in the change log: who wrote it, when, and from where.

The log holds it as a list of property values. Format 3 has six of them, with the maps and lists of
the client's metadata as text. Format 4 adds the addresses, and keeps maps and lists as they are.
Format 5 adds the user who has logged on, if that one impersonates another.

For example, the client's metadata ``{"app": "shop"}`` is stored as ``["map", 1, "app", "value",
"shop"]``.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from msgspec import Struct

from rayft.graph.storage.base.value_codec import UtcNanos
from rayft.graph.values.lazy_driver import driver

# A property cannot hold a map, so a value is encoded as one of these tags and a payload.
_MAP: Final = "map"  # followed by the number of entries, and each key with its value
_LIST: Final = "list"  # followed by the number of elements, and the elements
_PLAIN: Final = "value"  # followed by the value


class ChangeMetadata[Time: (driver.DateTime, UtcNanos)](Struct, frozen=True):
    """Who made a captured transaction, when and from where.

    The times are in UTC, without a zone. An address that is not known is empty.
    """

    user: str
    server: int
    mode: str
    started: Time
    committed: Time
    client_metadata: Mapping[str, Any]
    client_address: str = ""
    gateway_address: str = ""
    impersonator: str | None = None

    def values(self) -> list[Any]:
        """Encode the metadata for the log."""
        common: list[Any] = [self.user, self.server, self.mode, self.started, self.committed]
        flat = list(_flattened(dict(self.client_metadata))) if self.client_metadata else [_MAP, 0]
        last: list[str] = [] if self.impersonator is None else [self.impersonator]
        return [*common, flat, self.client_address, self.gateway_address, *last]

    @staticmethod
    def of(values: list[Any]) -> ChangeMetadata[driver.DateTime]:
        """Decode the metadata from its list of values, in any format version."""
        user, server, mode, started, committed, flat, *later = values
        items = iter(flat)
        # Format 3 has no later values, and its client metadata alternates keys and values.
        client_metadata = _unflattened(items) if later else dict(zip(items, items, strict=True))
        return ChangeMetadata(user, server, mode, started, committed, client_metadata, *later[:3])


def _flattened(value: Any) -> Iterator[Any]:
    """Yield a nested value as a flat sequence of tags and payloads."""
    if isinstance(value, dict):
        yield from (_MAP, len(value))
        for key, item in value.items():
            yield key
            yield from _flattened(item)
    elif isinstance(value, list):
        yield from (_LIST, len(value))
        for item in value:
            yield from _flattened(item)
    else:
        yield from (_PLAIN, value)


def _unflattened(items: Iterator[Any]) -> Any:
    """Consume the output of ``_flattened``, and return the value."""
    mark = next(items)
    value = next(items)
    if mark == _MAP:
        return {next(items): _unflattened(items) for _ in range(value)}
    return [_unflattened(items) for _ in range(value)] if mark == _LIST else value
