"""Enumerates the paths from a node that pass relationship and label filters, for ``apoc.path``.

https://neo4j.com/docs/apoc/current/graph-querying/expand-paths-config/

Each label in a label filter has a prefix: ``+`` or none (allowlist), ``-`` (denylist), ``>`` (end
node: the path is returned and extended) or ``/`` (terminator: the path is returned, but not
extended). Commas separate the steps of a sequence that repeats, in filters of relationships too.
Below ``minLevel`` no path ends or stops, but ``+`` and ``-`` apply. With
``beginSequenceAtStart: false`` the first filter of relationships is used once, and the sequence
begins at the node that it leads to.

For example, ``{relationshipFilter: 'KNOWS>', labelFilter: '-Robot|/Boss'}`` follows KNOWS, avoids
robots, and returns the paths that end at their first ``Boss``. ``Expansion.of`` parses such a
configuration, and ``expand`` then yields the paths. *Depth* and *level* both mean a path's length.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache, partial
from typing import Any, NamedTuple

from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.library.apoc.support.selection import nodes_of, steps_of
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.reading.single import Expander
from rayft.graph.traversal.layouts import Way
from rayft.graph.traversal.listing import StepAllowance
from rayft.graph.values.references import NodeRef, PathRef

_UNIQUENESS = frozenset(
    f"{what}_{where}"
    for what in ("NODE", "RELATIONSHIP")
    for where in ("GLOBAL", "PATH", "LEVEL", "RECENT")
) | {"NONE"}
# The estimated size of one queued path.
_PATH_BYTES = 200
_VERDICTS_MAX = 256  # tuning only; tests vary it from 1 to 4


class _FilterVerdict(NamedTuple):
    """A filter's decision on a path: whether to return it, and whether to extend it."""

    included: bool
    continued: bool


_PRUNED = _FilterVerdict(False, False)


@dataclass(frozen=True, slots=True)
class _LabelFilter:
    """One step of a label filter. An entry such as ``A:B`` requires all of its labels."""

    allowed: tuple[tuple[str, ...], ...] = ()
    denied: tuple[tuple[str, ...], ...] = ()
    ends: tuple[tuple[str, ...], ...] = ()
    terminators: tuple[tuple[str, ...], ...] = ()

    @staticmethod
    def of(text: str) -> _LabelFilter:
        entries_by_sign: dict[str, list[tuple[str, ...]]] = {"+": [], "-": [], ">": [], "/": []}
        for part in filter(None, (part.strip() for part in text.split("|"))):
            sign = part[0] if part[0] in entries_by_sign else "+"
            names = tuple(filter(None, part.removeprefix(sign).split(":")))
            entries_by_sign[sign].append(names)
        return _LabelFilter(*(tuple(entries_by_sign[sign]) for sign in "+->/"))

    def judge(self, labels: frozenset[str], ends_only: bool, too_short: bool) -> _FilterVerdict:
        """Decide whether to return and to extend a path whose last node has these labels.

        Args:
            ends_only: the filter has end or terminator labels, so only paths to those are returned.
            too_short: the path is shorter than ``minLevel``.
        """

        def has(groups: tuple[tuple[str, ...], ...]) -> bool:
            return any(group == ("*",) or labels.issuperset(group) for group in groups)

        if has(self.denied):
            return _PRUNED
        if has(self.terminators):
            return _FilterVerdict(True, too_short)
        if has(self.ends):
            return _FilterVerdict(True, True)
        is_allowed = not self.allowed or has(self.allowed)
        return _FilterVerdict(not ends_only, True) if is_allowed else _PRUNED


_ANY_LABELS = _LabelFilter()


def _ids(root: GraphReads, *given: Any) -> frozenset[int]:
    """The node ids in the first of the given settings that is not empty."""
    id_sets = (frozenset(node.id for node in nodes_of(root, nodes)) for nodes in given)
    return next(filter(None, id_sets), frozenset())


def _filters(config: Mapping[str, Any], from_start: bool) -> tuple[list[str], list[str]]:
    """Parse the sequences of label filters and of relationship filters."""
    sequence = str(config.get("sequence") or "").strip()
    if not sequence:
        labels, types = (config.get(name) or "" for name in ("labelFilter", "relationshipFilter"))
        return str(labels).split(","), str(types).split(",")
    # A sequence alternates between the two kinds of filter, as in "Person,KNOWS>,Person,LIKES>".
    parts = sequence.split(",")
    even = parts[::2]
    odd = parts[1::2] or [""]
    return (even, odd) if from_start else (odd, even)


def _optional_limit(config: Mapping[str, Any], name: str) -> int | None:
    """Read an optional limit. A missing value or -1 means no limit."""
    value = int(config.get(name, -1))
    return None if value < 0 else value


@dataclass(frozen=True, slots=True)
class Expansion:
    """The parsed configuration of a path expansion. An empty set of nodes filters nothing."""

    steps: list[tuple[Way, ...]]
    labels: list[_LabelFilter]
    min_level: int
    max_level: int | None
    uniqueness: str
    breadth_first: bool
    filter_start: bool
    limit: int | None
    from_start: bool
    end_nodes: frozenset[int]
    terminators: frozenset[int]
    allowed: frozenset[int]
    denied: frozenset[int]
    # Caches the results of ``by_labels``.
    _verdicts: dict[tuple[tuple[str, ...], int], _FilterVerdict] = field(
        default_factory=dict, init=False
    )

    @staticmethod
    def of(root: GraphReads, config: Mapping[str, Any]) -> Expansion:
        """Parse the configuration of a path expansion. Raises ``ValueError`` if it is wrong."""
        from_start = bool(config.get("beginSequenceAtStart", True))
        labels, types = _filters(config, from_start)
        uniqueness = str(config.get("uniqueness") or "RELATIONSHIP_PATH").upper()
        if uniqueness not in _UNIQUENESS:
            raise ValueError(
                f"`{uniqueness}` is not a valid uniqueness mode: use "
                f"{', '.join(sorted(_UNIQUENESS))}."
            )
        return Expansion(
            steps=[steps_of(part) for part in types],
            labels=[_LabelFilter.of(part) for part in labels],
            min_level=_optional_limit(config, "minLevel") or 0,
            max_level=_optional_limit(config, "maxLevel"),
            uniqueness=uniqueness,
            breadth_first=bool(config.get("bfs", True)),
            filter_start=bool(config.get("filterStartNode", False)),
            limit=_optional_limit(config, "limit"),
            from_start=from_start,
            end_nodes=_ids(root, config.get("endNodes")),
            terminators=_ids(root, config.get("terminatorNodes")),
            allowed=_ids(root, config.get("allowlistNodes"), config.get("whitelistNodes")),
            denied=_ids(root, config.get("denylistNodes"), config.get("blacklistNodes")),
        )

    def steps_at(self, depth: int) -> tuple[Way, ...]:
        """The relationship filters for the step that follows ``depth`` earlier ones."""
        if self.from_start or len(self.steps) == 1:
            return self.steps[depth % len(self.steps)]
        # The first filter is used once, and the others repeat: 0, 1, 2, 1, 2 ... for three filters.
        return self.steps[1 + (depth - 1) % (len(self.steps) - 1) if depth else 0]

    @property
    def has_label_filter(self) -> bool:
        return any(step != _ANY_LABELS for step in self.labels)

    @property
    def listed_nodes(self) -> frozenset[int]:
        """The ids in all node lists of the configuration."""
        return self.end_nodes | self.terminators | self.allowed | self.denied

    def is_search(self, start_count: int) -> bool:
        """Whether the expansion can run as a plain graph search instead of enumerating paths.

        For that it must visit each node once, and use the same filters at every depth above 0.
        """
        stops_late = self.min_level > 1 and bool(self.terminators or self.labels[0].terminators)
        is_uniform = len(self.steps) == len(self.labels) == 1 and not stops_late
        # A depth-first search may reach one start node from another, and then filters it like any
        # other node. So it qualifies only with a single start.
        starts_first = self.breadth_first or start_count == 1
        return self.uniqueness == "NODE_GLOBAL" and starts_first and is_uniform

    def judge(self, node: int, its_labels: tuple[str, ...], depth: int) -> _FilterVerdict:
        """Apply all filters to a path that ends at ``node``."""
        labels = self.by_labels(its_labels, depth)
        nodes = self.by_nodes(node, depth)
        below_max = self.max_level is None or depth < self.max_level
        return _FilterVerdict(
            labels.included and nodes.included and depth >= self.min_level,
            labels.continued and nodes.continued and below_max,
        )

    def by_labels(self, labels: tuple[str, ...], depth: int) -> _FilterVerdict:
        """Apply the label filter to a path's last node, which has these labels, with a cache."""
        if (verdict := self._verdicts.get((labels, depth))) is None:
            if len(self._verdicts) == _VERDICTS_MAX:
                self._verdicts.clear()
            verdict = self._verdicts[labels, depth] = self._judge_labels(labels, depth)
        return verdict

    def _judge_labels(self, labels: tuple[str, ...], depth: int) -> _FilterVerdict:
        ends_only = any(step.ends or step.terminators for step in self.labels)
        if not depth and not (self.filter_start and self.from_start):
            return _FilterVerdict(not ends_only, True)
        step = self.labels[(depth if self.from_start else depth - 1) % len(self.labels)]
        return step.judge(frozenset(labels), ends_only, depth < self.min_level)

    def by_nodes(self, node: int, depth: int) -> _FilterVerdict:
        """Apply the node lists, such as ``endNodes``, to a path's last node."""
        ends_only = bool(self.end_nodes or self.terminators)
        if not depth and not self.filter_start:
            return _FilterVerdict(not ends_only, True)
        is_end = node in self.end_nodes or node in self.terminators
        if node in self.denied or (self.allowed and node not in self.allowed and not is_end):
            return _PRUNED
        stops = node in self.terminators and depth >= self.min_level
        return _FilterVerdict(is_end or not ends_only, not stops)


class _Visited:
    """The nodes or relationships that paths may not repeat. ``RECENT`` acts as ``GLOBAL``."""

    def __init__(self, uniqueness: str) -> None:
        # For example, NODE_PATH means that no node (what) repeats within a path (where).
        self.what, _, self.where = uniqueness.partition("_")
        self._found: set[Any] = set()

    def fresh(self, path: PathRef) -> bool:
        """Whether a path's last step passes the uniqueness rule. If so, mark it as visited."""
        if self.what == "NONE":
            return True
        items = path.nodes if self.what == "NODE" else path.relationships
        if not items:
            return True
        if self.where == "PATH":
            return items[-1] not in items[:-1]
        key = (len(path.relationships), items[-1]) if self.where == "LEVEL" else items[-1]
        if key in self._found:
            return False
        self._found.add(key)
        return True


def expand(
    call: Call,
    start: Sequence[NodeRef],
    expansion: Expansion,
    allowance: StepAllowance | None = None,
) -> Iterator[PathRef]:
    """Enumerate the paths from the ``start`` nodes, breadth first or depth first."""
    root = call.root
    has_label_filter = expansion.has_label_filter
    visited = _Visited(expansion.uniqueness)
    pending_paths: deque[PathRef] = deque()

    @cache
    def expander(direction: str, types: tuple[str, ...] | None) -> Expander:
        stored = root.expander(direction, types)
        return stored if allowance is None else partial(allowance.incident, stored)

    def add(paths: Iterable[PathRef]) -> None:
        # A depth-first search marks a path's end as visited only when it pops the path, because a
        # longer path may reach the same end first.
        added = list(filter(visited.fresh, paths)) if expansion.breadth_first else list(paths)[::-1]
        call.budget.charge(sum([_PATH_BYTES + 16 * len(path.nodes) for path in added]))
        pending_paths.extend(added)

    add(PathRef((node.id,), ()) for node in start)
    returned_count = 0
    while pending_paths and (expansion.limit is None or returned_count < expansion.limit):
        call.budget.check()
        path = pending_paths.popleft() if expansion.breadth_first else pending_paths.pop()
        if not expansion.breadth_first and not visited.fresh(path):
            continue
        node = path.nodes[-1]
        labels = root.labels_of(node) if has_label_filter else ()
        verdict = expansion.judge(node, labels, len(path.relationships))
        if verdict.included:
            returned_count += 1
            yield path
        if verdict.continued:
            add(_extended_paths(expander, path, expansion))


def _extended_paths(
    expander: Callable[..., Expander], path: PathRef, expansion: Expansion
) -> Iterator[PathRef]:
    """Yield the path extended by each relationship that the filter allows at its end."""
    # A path never turns straight back over its last relationship.
    taken = set(path.relationships[-1:])
    for step in expansion.steps_at(len(path.relationships)):
        relationships, others = expander(step.direction, step.types)(path.nodes[-1])
        for id, other in zip(relationships, others, strict=True):
            if id not in taken:
                taken.add(id)
                yield PathRef((*path.nodes, other), (*path.relationships, id))
