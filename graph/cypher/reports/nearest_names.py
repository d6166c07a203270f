"""Suggests a similar existing name for an unknown label, type or property key.

A program may run a statement with an unknown name all day, so the candidates are cached until the
catalog changes. A user with read restrictions gets no suggestion, because only a scan could tell
which names that user may see.
"""

from collections.abc import Callable
from functools import lru_cache, partial
from typing import Final
from weakref import WeakKeyDictionary

from rayft.graph.storage.base.names import Names, similar_names
from rayft.graph.storage.reading.interface import GraphReads

_NAME_CHARS_MAX: Final = 64  # longer names take long to compare
_REMEMBERED_MAX: Final = 256  # the maximum number of cached unknown names per catalog

_remembered: WeakKeyDictionary[Names, Callable[[str], list[str]]] = WeakKeyDictionary()


def nearest_name(root: GraphReads, kind: str, unknown: str) -> str | None:
    """A similar name that some entity has, or None. ``kind`` is "label", "type" or "key"."""
    if root.restrictions is not None or len(unknown) > _NAME_CHARS_MAX:
        return None
    names = {"label": root.label_names, "type": root.type_names, "key": root.key_names}[kind]
    return next((name for name in _similar(names, unknown) if _is_used(root, kind, name)), None)


def _is_used(root: GraphReads, kind: str, name: str) -> bool:
    if kind == "key":
        return root.value_count(name) > 0 or name in root.keys()  # noqa: SIM118 - not a dictionary
    return (root.label_count(name) if kind == "label" else root.type_count(name)) > 0


def _similar(names: Names, unknown: str) -> list[str]:
    search = _remembered.get(names)
    if search is None:
        search = lru_cache(_REMEMBERED_MAX)(partial(similar_names, known=names.names))
        _remembered[names] = search
    return search(unknown)
