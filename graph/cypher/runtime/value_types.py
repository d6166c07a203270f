"""The run-time types of values, for ``valueType(x)`` and ``x IS :: type``.

Each type includes null unless it is NOT NULL. A list's element type is the union of the types of
its elements. A null element makes all of them nullable, so ``[1, null]`` is a ``LIST<INTEGER>``. A
union lists its types in a fixed order, with list types last, and omits a list type that is a
subtype of another.

Sources: Neo4j's Cypher manual, "Types and their synonyms", "Type predicate expressions".
"""

from dataclasses import replace
from typing import Any, Final

from rayft.graph.cypher.syntax import TypeName, ValueType
from rayft.graph.values import semantics
from rayft.graph.values.references import Work

# The names of the types, in the order in which a union type lists them.
_NAMES: Final = {
    semantics.NULL: "NULL",
    semantics.BOOLEAN: "BOOLEAN",
    semantics.IDENTIFIER: "UUID",
    semantics.STRING: "STRING",
    semantics.NUMBER: "INTEGER",
    semantics.NAN: "FLOAT",
    semantics.DATE: "DATE",
    semantics.LOCAL_TIME: "LOCAL TIME",
    semantics.ZONED_TIME: "ZONED TIME",
    semantics.LOCAL_DATETIME: "LOCAL DATETIME",
    semantics.ZONED_DATETIME: "ZONED DATETIME",
    semantics.DURATION: "DURATION",
    semantics.POINT: "POINT",
    semantics.VECTOR: "VECTOR",
    semantics.BYTES: "BYTES",
    semantics.NODE: "NODE",
    semantics.RELATIONSHIP: "RELATIONSHIP",
    semantics.MAP: "MAP",
    semantics.LIST: "LIST",
    semantics.PATH: "PATH",
}
_ORDER: Final = {name: place for place, name in enumerate(("NOTHING", *_NAMES.values()))}
_NOTHING: Final = TypeName("NOTHING")
_EMPTY: Final = ValueType((_NOTHING,))  # the element type of an empty list
_NOT_STORABLE: Final = frozenset({"NODE", "RELATIONSHIP", "MAP", "PATH", "LIST"})


def type_name_of(value: Any) -> str:
    """The name of a value's type, without the element type of a list or vector."""
    rank = semantics.rank_of(value)
    if rank == semantics.NUMBER:
        return "INTEGER" if isinstance(value, int) else "FLOAT"
    return _NAMES[rank]


def conforms(value: Any, wanted: ValueType, work: Work | None = None) -> bool:
    """Whether a value is of the type ``wanted``.

    Raises:
        LimitError: it nests too deep or is too large.
    """
    types = wanted.alternatives
    if value is None:
        return any(not each.not_null and each.name != "NOTHING" for each in types)
    name = type_name_of(value)
    for each in types:
        if each.name == name:
            if name == "VECTOR":
                if each.coordinates in (None, value.coordinate_type) and (
                    each.dimension in (None, len(value))
                ):
                    return True
            elif each.element is None or _holds(value, each.element, work or Work()):
                return True
        elif each.name == "ANY" or (each.name == "PROPERTY VALUE" and _storable(value, name)):
            return True
    return False


def _holds(values: Any, element: ValueType, work: Work) -> bool:
    """Whether all ``values`` of a list are of the type ``element``."""
    work.enter(len(values))
    found = all(conforms(value, element, work) for value in values)
    work.level -= 1
    return found


def _storable(value: Any, name: str) -> bool:
    """Whether a value is of the type PROPERTY VALUE.

    A list must hold simple values of one type. Integers may be mixed with floats, because they are
    then stored as floats.
    """
    if name != "LIST":
        return name not in _NOT_STORABLE
    names = {type_name_of(each) for each in value}
    if names == {"INTEGER", "FLOAT"}:
        return True
    return len(names) <= 1 and not names & (_NOT_STORABLE | {"NULL"})


def type_of(value: Any, work: Work | None = None) -> TypeName:
    """Return the most specific type of a value.

    Raises:
        LimitError: it nests too deep or is too large.
    """
    name = type_name_of(value)
    if name == "VECTOR":
        kind = value.coordinate_type
        size = len(value)
        return TypeName(name, not_null=True, coordinates=kind, dimension=size)
    if name != "LIST":
        return TypeName(name, not_null=name != "NULL")
    work = work or Work()
    work.enter(len(value))
    element = _union({type_of(each, work) for each in value})
    work.level -= 1
    return TypeName("LIST", element, not_null=True)


def _union(types: set[TypeName]) -> ValueType:
    """Build the sorted union of types, without those that another type of the union includes.

    If NULL is among several types, it is removed and the others become nullable.
    """
    if not types:
        return _EMPTY
    null = TypeName("NULL")
    if null in types and len(types) > 1:
        types = {replace(each, not_null=False) for each in types if each != null}
    kept = [each for each in types if not any(_covers(other, each) for other in types)]
    return ValueType(tuple(sorted(kept, key=_place)))


def _covers(list_type: TypeName, other: TypeName) -> bool:
    """Whether ``list_type`` is a strict supertype of the list type ``other``."""
    if list_type == other or list_type.element is None or other.element is None:
        return False
    known = set(list_type.element.alternatives)
    return all(
        each in (_NOTHING, *known)
        or replace(each, not_null=False) in known
        or (each.element == _EMPTY and any(one.element is not None for one in known))
        for each in other.element.alternatives
    )


def _place(each: TypeName) -> tuple[Any, ...]:
    """The sort key of a type within a union."""
    inner = () if each.element is None else each.element.alternatives
    vector = each.coordinates or "", each.dimension or 0
    return _ORDER[each.name], len(inner), tuple(map(_place, inner)), vector
