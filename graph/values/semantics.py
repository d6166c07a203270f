"""Cypher's scalar semantics: equality, comparison, ordering, grouping.

Cypher has four relations between values, and they differ (openCypher CIP2016-06-14, "Define
comparability and equality as well as orderability and equivalence"):

* *equality* (``=``): three-valued; null is equal to nothing, NaN to nothing, 1 to 1.0; values of
  different types are unequal, never an error. ``equals``.
* *comparability* (``<`` ...): defined within numbers, strings, booleans, one temporal type,
  lists; otherwise the result is null; NaN compares false with every number. ``compare``.
* *orderability* (``ORDER BY``, ``min``, ``max``): total over all values. ``order_key``.
* *equivalence* (``DISTINCT``, grouping): equality, but null and NaN are equivalent to
  themselves. ``group_key``.

Python's own ``==`` is none of these: it finds 1 equal to True. Dispatch is on the exact type first
(fast), then on the value's base classes.
"""

from collections.abc import Callable, Sequence
from operator import eq
from typing import Any

from rayft.graph.errors import CypherTypeError
from rayft.graph.values import UUID, Node, NumberVector, Relationship
from rayft.graph.values.lazy_driver import driver
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef, Work
from rayft.graph.values.temporal.values import (
    NANOS_PER_SECOND,
    local_nanos,
    offset_seconds,
    time_key,
    zone_name,
)
from rayft.graph.values.values import DeletedRelationship

# The result of ``compare`` for a number and NaN: neither less, greater, equal nor null.
UNORDERED = 2

# Ranks give the order of types from least to greatest. The five types of dates and times are
# adjacent, so ``ZONED_DATETIME <= rank <= LOCAL_TIME`` tests for any of them.
(
    MAP,
    NODE,
    RELATIONSHIP,
    LIST,
    PATH,
    VECTOR,
    POINT,
    ZONED_DATETIME,
    LOCAL_DATETIME,
    DATE,
    ZONED_TIME,
    LOCAL_TIME,
    DURATION,
    STRING,
    BYTES,
    BOOLEAN,
    IDENTIFIER,
    NUMBER,
    NAN,
    NULL,
) = range(20)

# The driver's dates and durations are added when they are first met, which spares its import.
_RANKS: dict[type, int] = {
    dict: MAP,
    NodeRef: NODE,
    RelationshipRef: RELATIONSHIP,
    Node: NODE,  # virtual entities, such as the deleted ones that a trigger sees
    Relationship: RELATIONSHIP,
    DeletedRelationship: RELATIONSHIP,
    list: LIST,
    tuple: LIST,
    PathRef: PATH,
    NumberVector: VECTOR,
    UUID: IDENTIFIER,
    str: STRING,
    bytes: BYTES,
    bytearray: BYTES,
    bool: BOOLEAN,
    int: NUMBER,
    float: NUMBER,
    type(None): NULL,
}

_NAMES = {
    MAP: "Map",
    NODE: "Node",
    RELATIONSHIP: "Relationship",
    LIST: "List",
    PATH: "Path",
    VECTOR: "Vector",
    POINT: "Point",
    ZONED_DATETIME: "DateTime",
    LOCAL_DATETIME: "LocalDateTime",
    DATE: "Date",
    ZONED_TIME: "Time",
    LOCAL_TIME: "LocalTime",
    DURATION: "Duration",
    STRING: "String",
    BYTES: "ByteArray",
    BOOLEAN: "Boolean",
    IDENTIFIER: "UUID",
    NULL: "Null",
}

_TRUE_KEY = ("boolean", True)
_FALSE_KEY = ("boolean", False)
NAN_KEY = ("nan",)


def rank_of(value: Any) -> int:
    """The rank of a value's type in the total order. NaN ranks as NUMBER.

    Raises:
        CypherTypeError: it is no Cypher value.
    """
    rank = _RANKS.get(type(value))
    if rank is not None:
        return rank
    if isinstance(value, driver.DateTime):
        return LOCAL_DATETIME if value.tzinfo is None else ZONED_DATETIME
    if isinstance(value, driver.Time):
        return LOCAL_TIME if value.tzinfo is None else ZONED_TIME
    if isinstance(value, driver.Point):
        return POINT
    if isinstance(value, (driver.Date, driver.Duration)):
        return _RANKS.setdefault(type(value), DATE if isinstance(value, driver.Date) else DURATION)
    for cls in (bool, int, float, str, list, dict, bytes):
        if isinstance(value, cls):
            return _RANKS[cls]
    raise CypherTypeError(f"A value of type {type(value).__name__} is not a Cypher value.")


def crs_name(point: driver.Point) -> str:
    """The name of a point's coordinate reference system, such as ``wgs-84-3d``."""
    name = "wgs-84" if isinstance(point, driver.WGS84Point) else "cartesian"
    return name + ("-3d" if len(point) == 3 else "")


def is_temporal(value: Any) -> bool:
    """Whether a value is a date, a time, both, or a duration."""
    return isinstance(value, (driver.Date, driver.Time, driver.DateTime, driver.Duration))


def type_name(value: Any) -> str:
    """The Cypher name of a value's type, for messages."""
    rank = rank_of(value)
    if rank == NUMBER:
        return "Integer" if isinstance(value, int) else "Float"
    return _NAMES[rank]


# ----------------------------------------------------------------------------- equality


def as_list(value: Any) -> Sequence[Any]:
    """Wrap a value that is not a list in a list, as Neo4j does where it expects one."""
    return value if isinstance(value, list) or type(value) is tuple else [value]


def equals(a: Any, b: Any, work: Work | None = None) -> bool | None:
    """Evaluate Cypher's ``a = b``. Returns None if the result is null.

    Raises:
        LimitError: a value nests too deep or is too large (so do the other relations here).
    """
    if a is None or b is None:
        return None
    cls = type(a)
    if cls is type(b) and (cls is str or cls is int or cls is bool or cls is float):
        return bool(a == b)
    if cls is NodeRef:
        return type(b) is NodeRef and a.id == b.id
    rank = rank_of(a)
    if rank != rank_of(b):
        return False
    if rank == LIST:
        return _lists_equal(a, b, work or Work())
    if rank == MAP:
        return _maps_equal(a, b, work or Work())
    if ZONED_DATETIME <= rank <= LOCAL_TIME:
        return bool(_temporal_key(rank, a) == _temporal_key(rank, b))
    return bool(a == b)


def _lists_equal(a: Any, b: Any, work: Work) -> bool | None:
    if len(a) != len(b):
        return False
    work.enter(len(a))
    unknown = False
    for left, right in zip(a, b, strict=True):
        equal = equals(left, right, work)
        if equal is False:
            work.level -= 1
            return False
        if equal is None:
            unknown = True
    work.level -= 1
    return None if unknown else True


def _maps_equal(a: dict[str, Any], b: dict[str, Any], work: Work) -> bool | None:
    if a.keys() != b.keys():
        return False
    return _lists_equal(list(a.values()), [b[key] for key in a], work)


# ----------------------------------------------------------------------------- comparability


# The results of ``compare`` for which each inequality holds.
_INEQUALITY_RESULTS = {"<": (-1,), "<=": (-1, 0), ">": (1,), ">=": (0, 1)}
# The operator that means the same when the operands are swapped.
MIRRORED_OPERATORS = {"=": "=", "<>": "<>", "<": ">", "<=": ">=", ">": "<", ">=": "<="}


def inequality_holds(operator: str, a: Any, b: Any) -> bool | None:
    """Evaluate ``<``, ``<=``, ``>`` or ``>=``; None (null) if the values are not comparable."""
    order = compare(a, b)
    return None if order is None else order in _INEQUALITY_RESULTS[operator]


def compare(a: Any, b: Any, work: Work | None = None) -> int | None:
    """Compare two Cypher values: -1, 0 or 1 if ``a`` is less than, equal to or greater than ``b``.

    Returns ``UNORDERED`` if a number is compared with NaN, and None if the values are not
    comparable.
    """
    if a is None or b is None:
        return None
    cls = type(a)
    if cls is type(b) and (cls is int or cls is str):
        return -1 if a < b else 1 if a > b else 0
    rank = rank_of(a)
    if rank != rank_of(b):
        return None
    if rank == NUMBER:
        if a < b:
            return -1
        if a > b:
            return 1
        return 0 if a == b else UNORDERED
    if rank in (STRING, BOOLEAN, BYTES):
        return -1 if a < b else int(a > b)
    if ZONED_DATETIME <= rank <= LOCAL_TIME:
        left = _temporal_key(rank, a)
        right = _temporal_key(rank, b)
        return -1 if left < right else int(left > right)
    if rank in (IDENTIFIER, POINT, DURATION):
        return 0 if equals(a, b) else None  # these types have equality, but no order
    if rank in (NODE, RELATIONSHIP, PATH):
        left = order_key(a)
        right = order_key(b)
        return -1 if left < right else int(left > right)
    if rank == MAP:
        return _compare_maps(a, b, work or Work())
    if rank == LIST:
        work = work or Work()
        work.enter(min(len(a), len(b)))
        order: int | None = 0
        for left, right in zip(a, b, strict=False):
            order = compare(left, right, work)
            if order != 0:
                break
        work.level -= 1
        return order if order != 0 else (len(a) > len(b)) - (len(a) < len(b))
    return None


def _compare_maps(a: dict[str, Any], b: dict[str, Any], work: Work) -> int | None:
    """Compare two maps by the number of keys, then by the keys, then by their values."""
    left = (len(a), sorted(a))
    right = (len(b), sorted(b))
    if left != right:
        return -1 if left < right else 1
    return compare([a[key] for key in left[1]], [b[key] for key in left[1]], work)


# ----------------------------------------------------------------------------- orderability


def order_key(value: Any, work: Work | None = None) -> tuple[Any, ...]:
    """A key by which ``sorted`` puts any values into Cypher's total order (null last)."""
    cls = type(value)
    if cls is int or cls is str:
        return (NUMBER if cls is int else STRING, value)
    rank = rank_of(value)
    if rank == NUMBER:
        return (rank, value) if value == value else (NAN,)
    if rank == NULL:
        return (rank,)
    if rank in (LIST, MAP):
        work = work or Work()
        work.enter(len(value))
        key: tuple[Any, ...]
        if rank == LIST:
            key = (rank, tuple([order_key(item, work) for item in value]))
        else:
            names = sorted(value)
            items = tuple([order_key(value[name], work) for name in names])
            key = (rank, len(names), tuple(names), items)
        work.level -= 1
        return key
    if rank in (NODE, RELATIONSHIP):
        return (rank, value.id)
    if rank == PATH:
        return (rank, _alternating(value))
    if rank == VECTOR:
        return (rank, value.kind, len(value), tuple(value.to_native()))
    if rank == POINT:
        return (rank, _srid(value), tuple([order_key(float(axis)) for axis in value]))
    if rank == DURATION:
        return (rank, *_duration_key(value))
    if ZONED_DATETIME <= rank <= LOCAL_TIME:
        return (rank, _temporal_key(rank, value))
    return (rank, value)


def order_key_for(values: Sequence[Any]) -> Callable[[Any], Any] | None:
    """Return ``order_key``, or None if Python orders these values as Cypher does."""
    classes = set(map(type, values))
    is_plain = classes == {str} or (classes <= {int, float} and all(map(eq, values, values)))
    return None if is_plain else order_key


def _alternating(path: PathRef) -> tuple[int, ...]:
    """Return a path's ids in traversal order: node, relationship, node, and so on."""
    ids = [0] * (len(path.nodes) + len(path.relationships))
    ids[::2] = path.nodes
    ids[1::2] = path.relationships
    return tuple(ids)


def _srid(point: Any) -> int:
    return getattr(point, "srid", None) or 0


def _duration_key(value: driver.Duration) -> tuple[int, int, int]:
    """A duration's sort key: its length in nanoseconds, then its months, then its days.

    For the length, a month counts as 1/12 of 365.2425 days.
    """
    seconds = value.months * 2_629_746 + value.days * 86_400 + value.seconds
    return seconds * 1_000_000_000 + value.nanoseconds, value.months, value.days


def _temporal_key(rank: int, value: Any) -> Any:
    """A key for comparing and sorting values of one temporal type.

    The instant comes first, then the offset from west to east, then the zone's name.
    """
    if rank == DATE:
        return value.to_ordinal()
    if rank == LOCAL_TIME:
        return value.ticks
    if rank == ZONED_TIME:
        return time_key(value)
    nanos = local_nanos(value)
    offset = offset_seconds(value)
    if offset is None:
        return nanos
    return nanos - offset * NANOS_PER_SECOND, offset, zone_name(value.tzinfo) or ""


def instant(rank: int, value: Any) -> int:
    """A temporal value's position in time as an integer, without offset or zone as a tie-break."""
    key = _temporal_key(rank, value)
    moment: int = key[0] if isinstance(key, tuple) else key
    return moment


# ----------------------------------------------------------------------------- equivalence


# A value of one of these types is its own ``group_key``.
OWN_GROUP_KEYS = frozenset((str, int, type(None)))


def group_key(value: Any, work: Work | None = None) -> Any:
    """Return a hashable key for DISTINCT and grouping.

    Two values have equal keys if and only if they are equivalent.
    """
    cls = type(value)
    if cls in OWN_GROUP_KEYS:
        return value
    if cls is float:
        return value if value == value else NAN_KEY
    if cls is bool:
        return _TRUE_KEY if value else _FALSE_KEY
    if cls is NodeRef or cls is RelationshipRef or cls is PathRef:
        return value
    rank = rank_of(value)
    if rank in (LIST, MAP):
        work = work or Work()
        work.enter(len(value))
        key: Any
        if rank == LIST:
            key = ("list", *[group_key(item, work) for item in value])
        else:
            items = frozenset([(name, group_key(item, work)) for name, item in value.items()])
            key = ("map", items)
        work.level -= 1
        return key
    if ZONED_DATETIME <= rank <= LOCAL_TIME:
        return (rank, _temporal_key(rank, value))
    if rank == DURATION:
        return (rank, value.months, value.days, value.seconds, value.nanoseconds)
    if rank == POINT:
        return (rank, _srid(value), tuple(value))
    if rank == BYTES:
        return bytes(value)
    if rank in (VECTOR, IDENTIFIER, NODE, RELATIONSHIP):
        return value
    return group_key(bool(value) if rank == BOOLEAN else value + 0)
