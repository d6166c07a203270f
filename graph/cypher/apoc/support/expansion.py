"""Paths from a node by filters on relationships and labels, which ``apoc.path`` walks.

https://neo4j.com/docs/apoc/current/graph-querying/expand-paths-config/

A filter of labels has a letter before each: ``+`` or nothing (only through these), ``-`` (never
through these), ``>`` (paths end here, and go on), ``/`` (paths end here, and stop). Commas separate
the steps of a sequence that repeats, in filters of relationships too.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import numpy as np

from rayft.graph.cypher.apoc.support.selection import Step, nodes_of, steps_of
from rayft.graph.cypher.procedures.procedures import Call
from rayft.graph.cypher.runtime.references import NodeRef, PathRef

__all__ = ["Expansion", "expand"]

_UNIQUENESS = frozenset(
    f"{what}_{where}"
    for what in ("NODE", "RELATIONSHIP")
    for where in ("GLOBAL", "PATH", "LEVEL", "RECENT")
) | {"NONE"}
# What a path that waits takes, roughly.
_PATH_BYTES = 200


@dataclass(frozen=True, slots=True)
class _Labels:
    """One step of a filter of labels; a label may be several, as in ``A:B``."""

    allowed: tuple[tuple[str, ...], ...] = ()
    denied: tuple[tuple[str, ...], ...] = ()
    ends: tuple[tuple[str, ...], ...] = ()
    last: tuple[tuple[str, ...], ...] = ()

    @staticmethod
    def of(text: str) -> _Labels:
        found: dict[str, list[tuple[str, ...]]] = {"+": [], "-": [], ">": [], "/": []}
        for part in filter(None, (part.strip() for part in text.split("|"))):
            sign = part[0] if part[0] in found else "+"
            names = tuple(filter(None, part.removeprefix(sign).split(":")))
            found[sign].append(names)
        return _Labels(*(tuple(found[sign]) for sign in "+->/"))

    def judge(self, labels: frozenset[str], ends_below: bool) -> tuple[bool, bool]:
        """Whether a path to a node with these labels is given, and whether it goes on.

        ``ends_below``: some step names where paths end, so only those are given.
        """

        def has(groups: tuple[tuple[str, ...], ...]) -> bool:
            return any(group == ("*",) or labels.issuperset(group) for group in groups)

        if has(self.denied):
            return False, False
        if has(self.last):
            return True, False
        through = not self.allowed or has(self.allowed)
        if has(self.ends):
            return True, through
        return through and not ends_below, through


def _ids(root: Any, given: Any) -> frozenset[int] | None:
    return None if given is None else frozenset(node.id for node in nodes_of(root, given))


@dataclass(slots=True)
class Expansion:
    """What a configuration asks for."""

    steps: list[list[Step]]
    labels: list[_Labels]
    least: int = 0
    most: int | None = None
    uniqueness: str = "RELATIONSHIP_PATH"
    breadth_first: bool = True
    filter_start: bool = False
    limit: int | None = None
    optional: bool = False
    from_start: bool = True
    end_nodes: frozenset[int] | None = None
    last_nodes: frozenset[int] | None = None
    allowed: frozenset[int] | None = None
    denied: frozenset[int] = field(default_factory=frozenset)

    @staticmethod
    def of(root: Any, config: Mapping[str, Any] | None) -> Expansion:
        """Raises ``ValueError`` for what is not understood."""
        given = {"minLevel": -1, "maxLevel": -1, "limit": -1, **(config or {})}
        steps = [steps_of(part) for part in str(given.get("relationshipFilter") or "").split(",")]
        labels = [_Labels.of(part) for part in str(given.get("labelFilter") or "").split(",")]
        if given.get("sequence"):
            # Labels and relationships by turns.
            parts = [part.strip() for part in str(given["sequence"]).split(",")]
            labels = [_Labels.of(part) for part in parts[::2]]
            steps = [steps_of(part) for part in parts[1::2]] or [steps_of("")]
        uniqueness = str(given.get("uniqueness") or "RELATIONSHIP_PATH").upper()
        if uniqueness not in _UNIQUENESS:
            raise ValueError(
                f"`{uniqueness}` is no uniqueness: use {', '.join(sorted(_UNIQUENESS))}."
            )
        allowed = given.get("allowlistNodes", given.get("whitelistNodes")) or None
        denied = given.get("denylistNodes", given.get("blacklistNodes"))
        return Expansion(
            steps,
            labels,
            max(int(given["minLevel"]), 0),
            None if int(given["maxLevel"]) < 0 else int(given["maxLevel"]),
            uniqueness,
            bool(given.get("bfs", True)),
            bool(given.get("filterStartNode", False)),
            None if int(given["limit"]) < 0 else int(given["limit"]),
            bool(given.get("optional", False)),
            bool(given.get("beginSequenceAtStart", True)),
            _ids(root, given.get("endNodes") or None),
            _ids(root, given.get("terminatorNodes") or None),
            _ids(root, allowed),
            _ids(root, denied) or frozenset(),
        )

    def judge(self, root: Any, path: PathRef) -> tuple[bool, bool]:
        """Whether a path is given, and whether it goes on."""
        depth, node = len(path.relationships), path.nodes[-1]
        given, on = True, self.most is None or depth < self.most
        if depth or self.filter_start:
            place = depth if self.from_start else depth - 1
            if place >= 0:
                ends_below = any(step.ends or step.last for step in self.labels)
                labels = frozenset(root.labels_of(node))
                given, through = self.labels[place % len(self.labels)].judge(labels, ends_below)
                on = on and through
            if node in self.denied or (self.allowed is not None and node not in self.allowed):
                return False, False
        elif any(step.ends or step.last for step in self.labels):
            given = False
        if self.end_nodes is not None or self.last_nodes is not None:
            last = self.last_nodes is not None and node in self.last_nodes
            wanted = last or (self.end_nodes is not None and node in self.end_nodes)
            given, on = given and wanted, on and not last
        return given and depth >= self.least, on


class _Seen:
    """What paths may not have twice."""

    def __init__(self, uniqueness: str) -> None:
        self.what, _, self.where = uniqueness.partition("_")
        self._found: set[Any] = set()

    def fresh(self, path: PathRef) -> bool:
        """Whether the last step of a path is allowed; then it counts as taken."""
        if self.what == "NONE":
            return True
        items = path.nodes if self.what == "NODE" else path.relationships
        if not items:
            return True
        if self.where == "PATH":
            return items[-1] not in items[:-1]
        if self.where == "RECENT":
            return items[-1:] != items[-2:-1]
        key = (len(path.relationships), items[-1]) if self.where == "LEVEL" else items[-1]
        if key in self._found:
            return False
        self._found.add(key)
        return True


def expand(call: Call, start: Sequence[NodeRef], wanted: Expansion) -> Iterator[PathRef]:
    """The paths that begin at some nodes, the shortest first unless asked for depth first."""
    root = call.root
    seen = _Seen(wanted.uniqueness)
    waiting: deque[PathRef] = deque()
    for node in start:
        path = PathRef((node.id,), ())
        if seen.fresh(path):
            waiting.append(path)
    found = 0
    while waiting and (wanted.limit is None or found < wanted.limit):
        call.budget.check()
        path = waiting.popleft() if wanted.breadth_first else waiting.pop()
        given, on = wanted.judge(root, path)
        if given:
            found += 1
            yield path
        if on:
            longer = [next for next in _longer(root, path, wanted) if seen.fresh(next)]
            call.budget.charge((_PATH_BYTES + 16 * len(path.nodes)) * len(longer))
            waiting.extend(longer if wanted.breadth_first else reversed(longer))


def _longer(root: Any, path: PathRef, wanted: Expansion) -> Iterator[PathRef]:
    """The path with each relationship that the filter allows at its end."""
    node = np.array(path.nodes[-1:], dtype=np.int64)
    # No path goes back at once by the relationship that it came by.
    taken = set(path.relationships[-1:])
    for step in wanted.steps[len(path.relationships) % len(wanted.steps)]:
        _, relationships, others = root.expand(node, step.direction, step.types)
        for id, other in zip(relationships.tolist(), others.tolist(), strict=True):
            if id not in taken:
                taken.add(id)
                yield PathRef((*path.nodes, other), (*path.relationships, id))
