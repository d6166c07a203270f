"""The restricted view: a root as one transaction of a user with restrictions sees it.

    writes.py              fork, apply
      reads.py             counts, scans, properties, entities, topology
        index_reads.py     lookups in indexes
          view.py          one entity at a time, for generated code; and ``RestrictedRoot``

A view is not a ``Root``, and inherits nothing from it. It offers the methods that are written out
in these files, and the attributes in ``SHARED``. Any other attribute access raises an error. So a
new method of ``Root`` fails for restricted users until somebody has decided what they may see of
it.
"""

from collections.abc import Callable, Iterator
from functools import partial
from itertools import compress
from operator import attrgetter
from typing import Any, cast

import numpy as np

from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.authorization.restricted.index_reads import RestrictedIndexReads
from rayft.graph.authorization.restricted.reads import Types
from rayft.graph.authorization.restricted.rules import ReadRules
from rayft.graph.authorization.restricted.visibility import Test
from rayft.graph.authorization.restricted.writes import CheckedWrites
from rayft.graph.errors import ErrorText, GraphError
from rayft.graph.storage.adjacency import AdjacencyMatrix, FlatAdjacency, Incident
from rayft.graph.storage.overlay import NeedsRootError
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.reading.recorded import RecordedReads
from rayft.graph.storage.reading.single import Connector, Expander
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import IntArray, Vector

# The attributes that a view passes through from its root. None reveals data about an entity.
SHARED = (
    "database",
    "dangling",  # nodes that the transaction itself has deleted
    "degree_bounds",  # used only to choose between equivalent access paths
    "degree_max",  # used only to size the batches of an expansion
    "key_id",
    "key_names",
    "label_id",
    "label_names",
    "has_short_values",  # used only to size batches
    "may_be_large",  # used only to size batches
    "next_node_id",
    "next_relationship_id",
    "projections",  # ``graph/gds`` checks the access to each projection
    "range_index",
    "rows_as_objects",  # used only to size batches
    "rows_that_fit",  # used only to size batches
    "schema",  # for lookups by name; listings of indexes use ``indexes()``
    "sources",  # listing them needs the privilege to list constraints
    "triggers",  # listing them needs a privilege that implies seeing everything
    "type_id",
    "type_name",
    "type_names",
)
# The maximum number of a node's neighbours to check one by one rather than as an array.
_FEW_NEIGHBOURS = 48  # tuning only; tests vary it from 0 to 4
# The maximum number of pages without a visible node that generated code scans before it gives up.
_EMPTY_PAGES_MAX = 16  # tuning only; tests vary it from 1 to 4
_PAGE_ROWS = 256  # tuning only; tests vary it from 1 to 16


class RestrictedRoot(RestrictedIndexReads):
    """A view of a root that hides data from a user, and accepts only that user's allowed writes.

    Creating one costs a microsecond, whatever the size of the graph.
    """

    __slots__ = ()

    @property
    def restrictions(self) -> Restrictions:
        """The user's restrictions. A cache of data read from a view must use them as its key."""
        return self._restrictions

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__"):
            raise AttributeError(name)
        raise GraphError(
            ErrorText(
                "This is not available to a user who may not see the whole graph, since it would "
                f"show hidden data (`{name}`)."
            ),
            code="Neo.ClientError.Security.Forbidden",
        )

    # These shortcuts cover all entities of a label or type, so they are offered only if none of
    # those is hidden. Otherwise callers use the general path.

    def counted_property(self, label: str | None, key: str) -> tuple[Vector, IntArray] | None:
        if self._visible.rules.key(key, True) is not None or self._hidden_count(label) != 0:
            return None
        return self._root.counted_property(label, key)

    def flat_adjacency(self, direction: str, types: Types = None) -> list[FlatAdjacency] | None:
        types = self._visible.types(types)
        if types == () or not self._visible.shows_all(types):
            return None
        return self._root.flat_adjacency(direction, types)

    def adjacency_matrix(
        self, ids: IntArray | None, direction: str, types: Types = None
    ) -> AdjacencyMatrix | None:
        root = self._root
        types = self._visible.types(types)
        work = root.relationship_count if ids is None else len(ids)
        if types == () or not self._visible.shows_all(types, work):
            return None
        return root.adjacency_matrix(ids, direction, types)

    def ends_have_label(self, matrix: AdjacencyMatrix, side: int, label: str, asked: int) -> bool:
        """Like ``Root.ends_have_label``. The ends of a matrix from this view are all visible."""
        return self._root.ends_have_label(matrix, side, label, asked)

    def may_have_loops(self, types: Types) -> bool:
        types = self._visible.types(types)
        return not self._visible.shows_all(types) or self._root.may_have_loops(types)

    def topology_version(self, types: Types) -> None:
        """A view has no version, because a cache with that key would also serve other users."""

    # accessors

    def node_reader(self, key: str) -> Callable[[int], Any]:
        return partial(_if, self._visible.value_test((key,), True), self._root.node_reader(key))

    def relationship_reader(self, key: str) -> Callable[[int], Any]:
        read = self._root.relationship_reader(key)
        return partial(_if, self._visible.value_test((key,), False), read)

    def label_test(self, label: str) -> Test:
        has_label = self._root.label_test(label)
        visible = self._visible.node_test()
        return lambda node: has_label(node) and visible(node)

    def expander(self, direction: str, types: Types) -> Expander:
        visible = self._visible
        types = visible.types(types)
        stored = self._root.expander(direction, types)
        if visible.shows_all(types):
            return stored
        return partial(self._incident, stored, types, visible.node_test())

    def _incident(self, stored: Expander, types: Types, visible: Test, node: int) -> Incident:
        """Return the visible relationships and neighbours of a node. ``stored`` gives all."""
        if not visible(node):
            return (), ()
        relationships, neighbours = stored(node)
        if self._visible.hides_among(types):
            mask = self._visible.relationships(np.array(relationships, dtype=np.int64))
        elif len(neighbours) > _FEW_NEIGHBOURS:
            if self._visible.shows_all(types, len(neighbours)):
                return relationships, neighbours
            mask = self._visible.nodes(np.array(neighbours, dtype=np.int64))
        elif all(shown := [*map(visible, neighbours)]):
            return relationships, neighbours
        else:
            return [*compress(relationships, shown)], [*compress(neighbours, shown)]
        kept = np.array((relationships, neighbours), dtype=np.int64)[:, mask]
        return kept[0].tolist(), kept[1].tolist()

    def connector(self, direction: str, types: Types) -> Connector:
        types = self._visible.types(types)
        stored = self._root.connector(direction, types)
        if self._visible.shows_all(types):
            return stored
        visible = self._visible.relationship_test()

        def between(source: int, target: int) -> tuple[list[int], int]:
            found, looked_at = stored(source, target)
            return [*filter(visible, found)], looked_at

        return between

    def seeker(
        self, entity: str, label: str, keys: tuple[str, ...]
    ) -> Callable[[tuple[Any, ...]], list[int]]:
        return partial(self.index_lookup_one, self._root.range_index(entity, label, keys))

    # single entities

    def has_node(self, node: int) -> bool:
        return self._root.has_node(node) and self._visible.node_test()(node)

    def has_relationship(self, relationship: int) -> bool:
        return self._visible.relationship_test()(relationship)

    def relationship_entry(self, relationship: int) -> tuple[str, int, int] | None:
        visible = self.has_relationship(relationship)
        return self._root.relationship_entry(relationship) if visible else None

    def node_degree(self, node: int, direction: str, types: Types) -> int:
        visible = self._visible
        types = visible.types(types)
        degree = self._root.node_degree(node, direction, types)
        if not degree or visible.shows_all(types, degree):
            return degree
        stored = self._root.expander(direction, types)
        return len(self._incident(stored, types, visible.node_test(), node)[0])

    def each_node(self, label: str | None) -> Iterator[int]:
        """Like ``Root.each_node``, for generated code.

        Raises ``NeedsRootError`` after too many pages without a visible node.
        """
        start: int | None = 0
        empty = 0
        while start is not None:
            ids, start = self.scan_nodes(label, start, _PAGE_ROWS)
            yield from ids.tolist()
            if (empty := empty + (not len(ids))) > _EMPTY_PAGES_MAX:
                raise NeedsRootError


for _name in SHARED:
    setattr(RestrictedRoot, _name, property(attrgetter(f"_root.{_name}")))


class _CheckedRoot(CheckedWrites):
    """Wraps a root for a user who may read everything, but whose writes are restricted."""

    __slots__ = ()

    def __getattr__(self, name: str) -> Any:
        return getattr(self._root, name)


def _if(test: Test, read: Callable[[int], Any], owner: int) -> Any:
    return read(owner) if test(owner) else None


def restricted(root: Root, restrictions: Restrictions | None, *, writes: bool) -> Root:
    """Wrap ``root`` in a view for one transaction, or return it unchanged if none is needed.

    ``writes`` says whether the transaction may change the graph. If ``root`` is already a view, it
    is returned unchanged.
    """
    if restrictions is None or isinstance(root, CheckedWrites):
        return root
    if restrictions.hides:
        view: GraphReads = RestrictedRoot(root, restrictions)
        return cast(Root, view)  # typed as ``Root`` since transactions also write to it
    return cast(Root, _CheckedRoot(root, restrictions)) if writes else root


def stored_root(root: GraphReads) -> Root:
    """The unrestricted root behind a view. Nothing read from it may reach the user."""
    if isinstance(root, RecordedReads):
        return cast(Root, root.through(stored_root))
    return root._root if isinstance(root, CheckedWrites) else cast(Root, root)


def keeps_visibility(root: object, write_set: WriteSet, start: int) -> bool:
    """Whether the user's next transaction may use ``root`` after the steps from ``start`` on."""
    return not isinstance(root, CheckedWrites) or root.keeps_visibility(write_set.steps[start:])


def rules_by_data(root: object) -> ReadRules | None:
    """Return a view's rules if they and the current data alone decide what is visible.

    Returns None if ``root`` is not a view, or if the transaction's own writes affect visibility.
    """
    if isinstance(root, RestrictedRoot) and root._visible.follows_data and not root.dangling:
        return root._visible.rules
    return None


def rules_by_names(root: object) -> ReadRules | None:
    """Return a view's rules if visibility depends only on current labels, types and keys."""
    if isinstance(root, RestrictedRoot) and root._visible.follows_names and not root.dangling:
        return root._visible.rules
    return None
