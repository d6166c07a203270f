"""List functions. ``reverse`` is in ``strings.py``, and list conversions are in ``scalar.py``.

Each decorator declares a Cypher function, and ``definition.py`` explains its options. ``vector``
and ``kernel`` name optional faster forms for whole columns. ``@walks`` and ``@demands`` estimate a
call's memory before it runs.
"""

from functools import partial
from itertools import chain
from typing import Any

from rayft.graph import gql
from rayft.graph.cypher.functions.definition import (
    Family,
    argument_error,
    expect_int,
    expect_list,
    expect_not_negative,
    expect_whole,
    of_column,
)
from rayft.graph.cypher.functions.demands import ELEMENT_BYTES, demands, walks
from rayft.graph.cypher.functions.list_columns import element_at, ranges, tails
from rayft.graph.cypher.functions.plain_lists import DISTINCT, GREATEST, LEAST, SORTED
from rayft.graph.cypher.functions.signatures import TypeRules
from rayft.graph.cypher.runtime.evaluation import LARGE_VALUE, Context, paced
from rayft.graph.cypher.runtime.value_arithmetic import LIST_ELEMENTS_MAX
from rayft.graph.errors import too_large
from rayft.graph.storage.base.sorting import sorted_in_pieces
from rayft.graph.values.references import Work
from rayft.graph.values.semantics import equals, group_key, order_key_for, type_name
from rayft.graph.values.sizes import check_size
from rayft.graph.values.vector import Kind

FAMILY = Family("List")

_BYTES_PER_ELEMENT = 40  # a pointer and an int object


@FAMILY.add(
    "head(list :: LIST<ANY>) :: ANY",
    "The first element of a list; null if it is empty.",
    category="Scalar",
    rules=TypeRules(result="element", total=("list",), is_accessor=True),
    vector=of_column(partial(element_at, 0), Kind.OBJECT),
)
def head(value: Any) -> Any:
    items = expect_list("head", value)
    return items[0] if items else None


@FAMILY.add(
    "last(list :: LIST<ANY>) :: ANY",
    "The last element of a list; null if it is empty.",
    category="Scalar",
    rules=TypeRules(result="element", total=("list",), is_accessor=True),
    vector=of_column(partial(element_at, -1), Kind.OBJECT),
)
def last(value: Any) -> Any:
    items = expect_list("last", value)
    return items[-1] if items else None


@FAMILY.add(
    "tail(input :: LIST<ANY>) :: LIST<ANY>",
    "All elements of a list but the first.",
    rules=TypeRules(result="first", total=("list",), is_accessor=True),
    vector=of_column(tails, Kind.OBJECT),
)
def tail(value: Any) -> list[Any]:
    return list(expect_list("tail", value)[1:])


@FAMILY.add(
    "range(start :: INTEGER, end :: INTEGER, step = 1 :: INTEGER) :: LIST<INTEGER>",
    "The integers from one to another, both included.",
    rules=TypeRules(total=("size",), is_size=True),
    needs_context=True,
    reads=None,
    vector=ranges,
)
def integer_range(context: Context, start: Any, end: Any, step: Any = 1) -> list[int]:
    """Return the integers from ``start`` to ``end`` inclusive. Float arguments are truncated.

    A step of 0 or a non-numeric argument raises an argument error (openCypher TCK, List11).
    """
    for value in (start, end, step):
        if type(value) not in (int, float):
            raise argument_error("range", f"expected an Integer but was {type_name(value)}.")
    start, end, step = (expect_whole("range", value) for value in (start, end, step))
    if step == 0:
        raise argument_error("range", "the step must not be 0.", gql.ARGUMENT_OUT_OF_RANGE)
    numbers = range(start, end + (1 if step > 0 else -1), step)
    count = max(0, (end - start) // step + 1)
    _check_length(context, count)
    return list(numbers)


@FAMILY.add(
    "toSet(list :: LIST<ANY>) :: LIST<ANY>",
    "The elements of a list, each once, in the order in which they first occur.",
    aliases=["coll.distinct"],
    vector=DISTINCT,
    kernel="distinct",
)
@walks
def to_set(value: Any) -> list[Any]:
    """Remove duplicates as DISTINCT does: 1 equals 1.0, and null equals null."""
    first: dict[Any, Any] = {}
    for item in expect_list("toSet", value):
        first.setdefault(group_key(item), item)
    return list(first.values())


def _checked_index(name: str, index: Any, most: int) -> int:
    place = expect_int(name, index)
    if not 0 <= place <= most:
        raise argument_error(
            name, f"the index must be 0 to {most} but was {place}.", gql.INVALID_ARGUMENT
        )
    return place


@FAMILY.add(
    "coll.flatten(list :: LIST<ANY>, depth = 1 :: INTEGER) :: LIST<ANY>",
    "The elements of a list and of the lists in it, down to the given depth.",
)
@demands(lambda value, depth=1: ELEMENT_BYTES * check_size(value, flattened=depth))
def flatten(value: Any, depth: Any = 1) -> list[Any]:
    levels = expect_int("coll.flatten", depth)
    expect_not_negative("coll.flatten", "depth", levels, gql.INVALID_ARGUMENT)
    items = list(expect_list("coll.flatten", value))
    while levels and any(type(item) in (list, tuple) for item in items):
        parts = (item if type(item) in (list, tuple) else (item,) for item in items)
        items = list(chain.from_iterable(parts))
        levels -= 1
    return items


@FAMILY.add(
    "coll.indexOf(list :: LIST<ANY>, value :: ANY) :: INTEGER",
    "The index of the first element that equals a value, from 0 on; -1 if there is none.",
    needs_context=True,
    reads=None,
)
def index_of(context: Context, value: Any, wanted: Any) -> int:
    work = Work(context.deadline_check)
    for place, item in enumerate(expect_list("coll.indexOf", value)):
        if equals(item, wanted, work):
            return place
        if work.elements:
            work.next_value()
    return -1


@FAMILY.add(
    "coll.insert(list :: LIST<ANY>, index :: INTEGER, value :: ANY) :: LIST<ANY>",
    "Inserts a value into a list at an index.",
    nulls=True,
)
def insert(value: Any, index: Any, new: Any) -> list[Any] | None:
    if value is None or index is None:
        return None
    items = list(expect_list("coll.insert", value))
    items.insert(_checked_index("coll.insert", index, len(items)), new)
    return items


@FAMILY.add(
    "coll.remove(list :: LIST<ANY>, index :: INTEGER) :: LIST<ANY>",
    "Removes the element at an index.",
)
def remove(value: Any, index: Any) -> list[Any]:
    items = list(expect_list("coll.remove", value))
    del items[_checked_index("coll.remove", index, len(items) - 1)]
    return items


@FAMILY.add(
    "coll.sort(list :: LIST<ANY>) :: LIST<ANY>",
    "The elements in the order of values, as ORDER BY puts them.",
    vector=SORTED,
    kernel="sort",
)
@walks
def sort(value: Any) -> list[Any]:
    return sorted_in_pieces(expect_list("coll.sort", value), order_key_for(value))


@FAMILY.add(
    "coll.max(list :: LIST<ANY>) :: ANY",
    "The last element in the order of values; null if one is null.",
    vector=GREATEST,
    kernel="greatest",
)
@walks
def greatest(value: Any) -> Any:
    return max(expect_list("coll.max", value), key=order_key_for(value), default=None)


@FAMILY.add(
    "coll.min(list :: LIST<ANY>) :: ANY",
    "The first element in the order of values.",
    vector=LEAST,
    kernel="least",
)
@walks
def least(value: Any) -> Any:
    return min(expect_list("coll.min", value), key=order_key_for(value), default=None)


@FAMILY.add(
    "uniformSample(list :: LIST<ANY>, size :: INTEGER) :: LIST<ANY>",
    "A random sample of the given size from a list, drawn with replacement.",
    needs_context=True,
    reads=None,
    volatile=True,
)
def uniform_sample(context: Context, value: Any, size: Any) -> list[Any] | None:
    """Sample a list with replacement, as Memgraph does. An empty list gives null."""
    items = expect_list("uniformSample", value)
    count = expect_not_negative("uniformSample", "size", expect_int("uniformSample", size))
    _check_length(context, count)
    if not items:
        return None
    drawn: list[Any] = []
    for start in paced(range(0, count, LARGE_VALUE), context):
        drawn += context.random.choices(items, k=min(LARGE_VALUE, count - start))
    return drawn


def _check_length(context: Context, count: int) -> None:
    if count > LIST_ELEMENTS_MAX:
        raise too_large(f"A list may hold at most {LIST_ELEMENTS_MAX} elements.")
    if count > LARGE_VALUE:  # reserve ahead, since the list is charged only once it is built
        context.budget.lend(count * (_BYTES_PER_ELEMENT - 8))
