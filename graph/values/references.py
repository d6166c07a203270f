"""References: the representation of entities and paths inside lists, maps and mixed columns.

Inside the engine a node is an id. In a NODE or RELATIONSHIP vector the id stands bare; wherever
Cypher values of several types meet (OBJECT vectors, list elements, map values) it is wrapped in
a reference, so that node 1, relationship 1 and the integer 1 stay apart. References are small,
hashable and equal by id. They become ``graph.values`` objects only when a row leaves the engine:
``materialise`` does it for one value, ``materialise_column`` for a column, with one batched read
of the store for all nodes of the column and one for all relationships.
"""

from collections.abc import Callable, Iterator, Sequence
from itertools import chain, islice
from typing import Any, Protocol

import numpy as np

from rayft.graph.errors import CypherArgumentError, too_large
from rayft.graph.values import Node, Path, Relationship
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.temporal.wide_dates import refuse_wide
from rayft.graph.values.values import PLAIN_TYPES
from rayft.graph.values.vector import IntArray, Kind, Vector

_CONTAINERS = frozenset((dict, list, tuple))
# The number of values that are searched for entities between two deadline checks.
_SEARCHED_AT_ONCE = 16_384  # tuning only; tests vary it from 1 to 16
# The maximum nesting depth of lists and maps. Bolt clients process values recursively, as we do.
NESTING_LEVELS_MAX = 200
# The maximum number of elements in one value, nested ones included. For example, `reduce(a = [1], i
# IN range(1, 60) | [a, a])` is small in memory, since its halves are shared, but would take for
# ever to print, compare or hash.
ELEMENTS_MAX = 10_000_000
# The number of elements visited between two deadline checks, which takes a few milliseconds.
_CHECK_ELEMENTS = 20_000
_FETCHED_ROWS = 4_096  # tuning only; tests vary it from 1 to 16


class Work:
    """Counts elements and nesting depth while one value is traversed, to enforce their limits."""

    __slots__ = ("check", "due", "elements", "level")

    def __init__(self, check: Callable[[], None] | None = None) -> None:
        """Start counting. ``check`` is called every few thousand elements, and may raise."""
        self.elements = 0
        self.level = 0
        self.check = check
        # The number of elements at which the next check is due.
        self.due = ELEMENTS_MAX if check is None else _CHECK_ELEMENTS

    def next_value(self) -> None:
        """Reset the count for the next value, without postponing the next call of ``check``."""
        if self.check is not None:
            self.due -= self.elements
        self.elements = 0

    def enter(self, count: int) -> None:
        """Enter a list or map of ``count`` elements. The caller decrements ``level`` afterwards.

        Raises:
            LimitError: the value nests deeper or holds more elements than a value may.
        """
        self.level += 1
        self.elements += count
        if self.level > NESTING_LEVELS_MAX:
            raise too_large(f"A value nests more than {NESTING_LEVELS_MAX} levels deep.")
        if self.elements > self.due:
            if self.elements > ELEMENTS_MAX:
                raise too_large(f"A value holds more than {ELEMENTS_MAX} elements.")
            assert self.check is not None, "else only the maximum is due"
            self.check()
            self.due = min(self.elements + _CHECK_ELEMENTS, ELEMENTS_MAX)


class NodeRef:
    """A reference to a node, which holds only its id."""

    __slots__ = ("id",)

    def __init__(self, id: int) -> None:
        self.id = id

    def __eq__(self, other: object) -> bool:
        return type(other) is NodeRef and other.id == self.id

    def __hash__(self) -> int:
        return hash((1, self.id))

    def __repr__(self) -> str:
        return f"NodeRef({self.id})"


class RelationshipRef:
    """A reference to a relationship, which holds only its id."""

    __slots__ = ("id",)

    def __init__(self, id: int) -> None:
        self.id = id

    def __eq__(self, other: object) -> bool:
        return type(other) is RelationshipRef and other.id == self.id

    def __hash__(self) -> int:
        return hash((2, self.id))

    def __repr__(self) -> str:
        return f"RelationshipRef({self.id})"


class PathRef:
    """A reference to a path: the ids of its nodes and relationships, in traversal order.

    There is one more node than relationships. Two paths are equal if both id sequences are; the
    direction in which a relationship was traversed does not matter (openCypher 9, section on path
    equality). If the path's relationships are not stored in the graph, ``virtual`` holds them.
    """

    __slots__ = ("nodes", "relationships", "virtual")

    def __init__(
        self,
        nodes: tuple[int, ...],
        relationships: tuple[int, ...],
        virtual: tuple[Relationship, ...] = (),
    ) -> None:
        self.virtual = virtual
        self.nodes = nodes
        self.relationships = relationships

    def __eq__(self, other: object) -> bool:
        return (
            type(other) is PathRef
            and other.relationships == self.relationships
            and other.nodes == self.nodes
        )

    def __hash__(self) -> int:
        return hash((self.nodes, self.relationships))

    def __repr__(self) -> str:
        return f"PathRef({self.nodes}, {self.relationships})"


class ColumnarValue:
    """A parameter's list or map that refers to many entities, as a vector with one row."""

    __slots__ = ("vector",)

    def __init__(self, vector: Vector) -> None:
        self.vector = vector


def boxed(vector: Vector, length: int | None = None) -> list[Any]:
    """The vector's elements as Cypher values: ids wrapped in references, ``None`` for null.

    A vector of length 1 (a constant) is repeated to ``length``.
    """
    kind = vector.kind
    values: list[Any]
    if kind is Kind.NODE:
        values = [NodeRef(id) for id in vector.data.tolist()]
    elif kind is Kind.RELATIONSHIP:
        values = [RelationshipRef(id) for id in vector.data.tolist()]
    else:
        values = vector.data.tolist()
    if vector.valid is not None:
        ok = vector.valid.tolist()
        values = [v if valid else None for v, valid in zip(values, ok, strict=True)]
    if length is not None and len(values) != length:
        assert len(values) == 1, "only a constant may be repeated"
        values = values * length
    return values


def plain_texts(vector: Vector) -> list[str] | None:
    """Convert a string or integer vector to a list of strings; None for other kinds or nulls."""
    if vector.kind is Kind.INT and (vector.valid is None or vector.valid.all()):
        return list(map(str, vector.data.tolist()))
    if vector.kind is not Kind.STRING:
        return None
    texts = vector.data.tolist()
    return None if None in texts else texts


def objects(values: Sequence[Any], kind: Kind = Kind.OBJECT) -> Vector:
    """Build an OBJECT (or STRING) vector. A list becomes one element, not a further dimension."""
    return Vector(kind, np.fromiter(values, dtype=object, count=len(values)))


_DTYPES: dict[type, tuple[Kind, Any]] = {
    bool: (Kind.BOOL, np.bool_),
    int: (Kind.INT, np.int64),
    float: (Kind.FLOAT, np.float64),
}


def tighten(values: Sequence[Any]) -> Vector:
    """Build a vector of the most specific kind that can hold these Cypher values.

    Like ``Vector.from_values``, except that references to only nodes, or only relationships, become
    a vector of ids. Nulls may be among them.

    Raises:
        CypherArgumentError: an integer does not fit 64 bits.
    """
    types = set(map(type, values))
    nulls = type(None) in types
    if nulls:
        types.discard(type(None))
    if len(types) != 1:
        return objects(values)
    (cls,) = types
    if cls is str:
        return objects(values, Kind.STRING)
    valid = None
    if nulls:
        valid = np.fromiter((v is not None for v in values), dtype=np.bool_, count=len(values))
    if cls is NodeRef or cls is RelationshipRef:
        kind = Kind.NODE if cls is NodeRef else Kind.RELATIONSHIP
        ids = [0 if v is None else v.id for v in values] if nulls else [v.id for v in values]
        return Vector(kind, np.array(ids, dtype=np.int64), valid)
    if cls not in _DTYPES:
        return objects(values)
    kind, dtype = _DTYPES[cls]
    filled = [0 if v is None else v for v in values] if nulls else values
    try:
        return Vector(kind, np.array(filled, dtype=dtype), valid)
    except OverflowError:
        raise CypherArgumentError("An integer does not fit 64 bits: use a Float.") from None


def tightened(vector: Vector) -> Vector:
    """Convert an OBJECT vector to a more specific kind, if all its values have one type.

    That is possible for a subset of the rows of a mixed column.
    """
    if type(vector) is Vector and vector.kind is Kind.OBJECT:
        return tighten(vector.data.tolist())
    return vector


def concat_values(vectors: Sequence[Vector]) -> Vector:
    """Concatenate vectors of any kinds. If the kinds differ, entity ids become references."""
    if not vectors:
        return Vector.nulls(Kind.OBJECT, 0)
    if len({(type(vector), vector.kind) for vector in vectors}) == 1:
        return Vector.concat(vectors)
    # Convert each all-null vector to the kind of the longest vector that has values.
    filled = [None if v.null_mask().all() else tightened(v) for v in vectors]
    model = max(filter(None, filled), key=len, default=Vector.nulls(Kind.OBJECT, 1))
    vectors = [
        own or model.take(np.zeros(len(v), np.int64)).with_nulls(np.zeros(len(v), np.bool_))
        for own, v in zip(filled, vectors, strict=True)
    ]
    if all(vector.kind is model.kind for vector in vectors):
        return Vector.concat(vectors)
    return Vector.concat([objects(boxed(vector)) for vector in vectors])


# ----------------------------------------------------------------------------- leaving the engine


class EntitySource(Protocol):
    """The methods of a root that are needed to materialise references."""

    def nodes(self, ids: IntArray, /) -> list[Node]: ...
    def relationships(self, ids: IntArray, /) -> list[Relationship]: ...


def materialise(value: Any, root: EntitySource) -> Any:
    """Convert one engine value for the client: resolve entity references, and copy containers."""
    return materialise_column(Vector.objects([value]), root)[0]


def materialise_column(
    vector: Vector, root: EntitySource, deadline_check: Callable[[], None] | None = None
) -> list[Any]:
    """A column as Python values for the client.

    ``deadline_check`` is called between large values.

    Raises:
        LimitError: a value nests deeper or holds more elements than a value may.
    """
    kind = vector.kind
    if kind is Kind.NODE or kind is Kind.RELATIONSHIP:
        fetch: Any = root.nodes if kind is Kind.NODE else root.relationships
        if vector.valid is None:
            return list(fetch(vector.data))
        present = iter(fetch(vector.data[vector.valid]))
        return [next(present) if ok else None for ok in vector.valid.tolist()]
    values = vector.to_list()
    if kind is not Kind.OBJECT or vector.plain_size() < _CHECK_ELEMENTS:
        return values
    # Collect the ids in all values, fetch those entities in bulk, and then put them in place.
    nodes: set[int] = set()
    relationships: set[int] = set()
    found_any = False
    since_check = 0
    for value in values:
        work = Work(deadline_check)
        if _collect(value, nodes, relationships, work):
            found_any = True
        since_check += work.elements
        if since_check > _CHECK_ELEMENTS and deadline_check is not None:
            deadline_check()
            since_check = 0
    if not found_any:
        return values
    node_ids = sorted(nodes)
    relationship_ids = sorted(relationships)
    node_of = dict(zip(node_ids, _fetched(root.nodes, node_ids, deadline_check), strict=True))
    found = _fetched(root.relationships, relationship_ids, deadline_check)
    relationship_of = dict(zip(relationship_ids, found, strict=True))
    return [_resolve(value, node_of, relationship_of) for value in values]


def _fetched(
    fetch: Callable[[Any], list[Any]], ids: list[int], check: Callable[[], None] | None
) -> list[Any]:
    """Fetch the entities with these ids in slices, calling ``check`` between them."""
    found: list[Any] = []
    for start in range(0, len(ids), _FETCHED_ROWS):
        if start and check is not None:
            check()
        found += fetch(np.array(ids[start : start + _FETCHED_ROWS], np.int64))
    return found


def has_references(values: Sequence[Any], check: Callable[[], None] | None = None) -> bool:
    """Whether the values refer to a stored entity at any depth. Shared parts are visited once."""
    seen: set[int] = set()
    pending: list[Iterator[Any]] = [iter(values)]
    while pending:
        piece = list(islice(pending[-1], _SEARCHED_AT_ONCE))
        if len(piece) < _SEARCHED_AT_ONCE:
            pending.pop()
        elif check is not None:
            check()
        types = set(map(type, piece))
        if not types.isdisjoint((NodeRef, PathRef, RelationshipRef, ColumnarValue)):
            return True
        if not types.isdisjoint(_CONTAINERS):
            if not types.issubset(_CONTAINERS):
                piece = [value for value in piece if type(value) in _CONTAINERS]
            new = dict(zip(map(id, piece), piece, strict=True))
            for known in seen.intersection(new):
                del new[known]
            seen.update(new)
            parts = [v.values() if type(v) is dict else v for v in new.values()]
            pending.append(chain.from_iterable(parts))
    return False


def _collect(value: Any, nodes: set[int], relationships: set[int], work: Work) -> bool:
    """Add the ids of the entities in a value to the two sets. Returns whether there were any."""
    cls = type(value)
    if cls in PLAIN_TYPES:
        return False
    if cls is NodeRef:
        nodes.add(value.id)
        return True
    if cls is RelationshipRef:
        relationships.add(value.id)
        return True
    if cls is PathRef:
        nodes.update(value.nodes)
        relationships.update(() if value.virtual else value.relationships)
        return True
    if cls is list or cls is tuple or cls is dict:
        work.enter(len(value))
        items = value.values() if cls is dict else value
        found = False
        for item in items:
            if _collect(item, nodes, relationships, work):
                found = True
        work.level -= 1
        return found
    if cls is driver.WideDate or cls is driver.DateTime:
        refuse_wide(value, "returned")
    return False


def _resolve(value: Any, nodes: dict[int, Node], relationships: dict[int, Relationship]) -> Any:
    """Copy a value, with each reference replaced by its entity from the two dictionaries."""
    cls = type(value)
    if cls is NodeRef:
        return nodes[value.id]
    if cls is RelationshipRef:
        return relationships[value.id]
    if cls is PathRef:
        return Path(
            tuple(nodes[id] for id in value.nodes),
            value.virtual or tuple(relationships[id] for id in value.relationships),
        )
    if cls is list or cls is tuple:
        return [_resolve(item, nodes, relationships) for item in value]
    if cls is dict:
        return {key: _resolve(item, nodes, relationships) for key, item in value.items()}
    return value
