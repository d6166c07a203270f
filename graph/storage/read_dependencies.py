"""Defines *read dependencies*: data that a write relied on, but did not have to change.

A MERGE that matches an existing node writes nothing, and nor does an import of a row that the graph
already has. Their clients still expect that data to stay. So a database that keeps its history
records these dependencies with each commit. A revert of earlier commits treats them like later
writes, and leaves that data alone (``branches/assignments.py``).

For example, commit 5 creates the node ``(:User {id: 1})``, and commit 8 runs ``MERGE (:User {id:
1})``, which changes nothing. Commit 8 records a ``Match`` of that node, so a revert of commit 5
does not delete it.
"""

from array import array
from contextlib import AbstractContextManager
from typing import Annotated, Final, NamedTuple

import numpy as np
from msgspec import Meta, Struct

from rayft.graph.values.vector import IntArray

# Ids are recorded as at most this many ranges. Beyond that, the closest ranges are joined, so the
# dependency covers some additional entities.
RANGES_MAX: Final = 50_000

# Stands for all keys, or all labels, that an entity lacks. No real name is empty.
OTHER_NAMES: Final = ("",)

# The estimated memory of a distinct read dependency, and of one of its bounds.
_READ_DEPENDENCY_BYTES: Final = 256
_BOUND_BYTES: Final = 40

_Id = Annotated[int, Meta(ge=0, le=2**62)]


class Confirmation(Struct, frozen=True, array_like=True):
    """A read dependency of an import on entities of one label or type, and on their ``keys``."""

    of_nodes: bool
    name: str
    keys: tuple[str, ...]
    # The ascending bounds of the half-open ranges in which the entities' ids lie. Without any, they
    # are the entities that the same batch of an import updates.
    bounds: Annotated[tuple[_Id, ...], Meta(max_length=2 * RANGES_MAX)]
    is_whole: bool  # whether no other entity of that label or type is wanted


class Match(NamedTuple):
    """The entities that a MERGE has found by some labels and keys.

    With ``OTHER_NAMES``, they are those whose labels or properties were replaced as a whole.
    """

    of_nodes: bool
    labels: tuple[str, ...]
    keys: tuple[str, ...]
    ids: IntArray | int


class Identity(NamedTuple):
    """The labels and keys by which a MERGE looked for an entity that it then created.

    For nodes, that is by the labels ``names`` and the ``keys``. For relationships, it is by their
    ends in either direction, and by the type ``names[0]``, which is empty if it was computed.
    """

    of_nodes: bool
    names: tuple[str, ...]
    keys: tuple[str, ...] = ()


# A string names indexes or constraints that were to exist, or not. It is the name of one, or the
# result of ``rule_target``, ``all_rules`` or ``element_type_rules``.
type ReadDependency = Confirmation | Match | Identity | str


class ReadDependencies(Struct, eq=False):
    """Collects a transaction's read dependencies from any thread, until a commit takes them."""

    _lock: AbstractContextManager[object]
    size_bytes: int = 0
    _ids: dict[ReadDependency, array[int]] = {}  # only matches have ids, which their keys leave out

    def add(self, dependency: ReadDependency) -> int:
        """Add a read dependency, and return the bytes that it takes."""
        ids = b""
        if isinstance(dependency, Match):
            ids = np.asarray(dependency.ids, np.int64).tobytes()
            # Matches that differ only in their ids share one entry, whose key has 0 in place of
            # them.
            dependency = Match(*dependency[:3], 0)
        size_bytes = len(ids)
        with self._lock:
            if (known_ids := self._ids.get(dependency)) is None:
                known_ids = self._ids[dependency] = array("q")
                bounds = dependency.bounds if isinstance(dependency, Confirmation) else ()
                size_bytes += _READ_DEPENDENCY_BYTES + _BOUND_BYTES * len(bounds)
            known_ids.frombytes(ids)
            self.size_bytes += size_bytes
        return size_bytes

    def take(self) -> list[ReadDependency]:
        """Remove and return all read dependencies."""
        if not self.size_bytes:
            return []
        with self._lock:
            taken = self._ids
            self._ids = {}
            self.size_bytes = 0
        return [
            dependency._replace(ids=np.frombuffer(ids, np.int64))
            if isinstance(dependency, Match)
            else dependency
            for dependency, ids in taken.items()
        ]


def replaced_properties(of_nodes: bool, ids: IntArray | int) -> Match:
    """Return the dependency that these entities have no properties but those just set."""
    return Match(of_nodes, (), OTHER_NAMES, ids)


def rule_target(label: str, keys: tuple[str, ...]) -> str:
    """Name the indexes and constraints on these keys of a label or type."""
    return f":{label}({', '.join(keys)})"


def all_rules(target: str, kind: str = "") -> str:
    """Name every "index" or every "constraint", or only those of one kind."""
    return f":*{target} {kind}"


def element_type_rules(label: str) -> str:
    """Name the constraints that belong to an element type of the graph type."""
    return f":{label} =>"


def bounds_of(ids: IntArray) -> tuple[int, ...]:
    """The bounds of at most ``RANGES_MAX`` ranges that have all ``ids``, which must ascend."""
    if not len(ids):
        return ()
    # Cut at the widest gaps. For the ids [3, 4, 9], the result is (3, 5, 9, 10).
    gaps = np.diff(ids)
    cuts = np.flatnonzero(gaps > 1)
    cuts = np.sort(cuts[np.argsort(-gaps[cuts], kind="stable")[: RANGES_MAX - 1]])
    inner = np.column_stack((ids[cuts] + 1, ids[cuts + 1])).ravel().tolist()
    return ids.item(0), *inner, ids.item(-1) + 1
