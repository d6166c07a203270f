"""``apoc.coll``: functions of lists.

Results that are sets keep the order in which their elements first occur.

Each decorator declares a Cypher function by its signature and description
(``support/definition.py``). A null first argument gives null, unless ``nulls=True``. ``vector`` and
``kernel`` name optional faster forms that handle a whole column, and must give the same results.
``@walks``, ``@prints`` and ``@demands`` estimate a call's memory before it runs.

Elements are compared by their *equality keys* (``group_key``, or ``identities`` for a whole list),
under which 1 equals 1.0, as in DISTINCT.
"""

import itertools
import math
import unicodedata
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from functools import cmp_to_key, partial, reduce
from operator import add
from typing import Any

from rayft.graph.cypher.functions.demands import ELEMENT_BYTES, demands, prints, walks
from rayft.graph.cypher.functions.plain_lists import (
    DISTINCT,
    GREATEST,
    LEAST,
    NUMBERS,
    SORTED,
    PlainLists,
)
from rayft.graph.cypher.runtime.evaluation import Context, counted
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.values import (
    check_elements,
    identities,
    property_from,
    text_of,
)
from rayft.graph.storage.base.sorting import sorted_in_pieces
from rayft.graph.values.references import NodeRef, PathRef, RelationshipRef
from rayft.graph.values.semantics import (
    LIST,
    MAP,
    OWN_GROUP_KEYS,
    compare,
    group_key,
    order_key_for,
    rank_of,
)
from rayft.graph.values.sizes import check_size
from rayft.graph.values.vector import Kind

LISTS = Namespace()
List = Sequence[Any]
# The nesting depths that `flatten` unpacks. No value is nested deeper (`references.py`).
_ONE_LEVEL = 1
_ALL_LEVELS = 200


def _distinct(items: List) -> dict[Any, Any]:
    """Deduplicate a list, as a map from each equality key to its first element."""
    found: dict[Any, Any] = {}
    for key, item in zip(identities(items), items, strict=True):
        found.setdefault(key, item)
    return found


def _equality_keys(items: List) -> set[Any]:
    return set(identities(items))


def _lacking(items: List, others: List) -> list[Any]:
    """The elements of ``items`` that are not in ``others``, by Python's equality."""
    return [*itertools.filterfalse({*others}.__contains__, items)]


def _int_if_whole(value: float) -> float:
    """Convert a float to an integer if it has no fraction."""
    return int(value) if math.isfinite(value) and value == int(value) else value


# ----------------------------------------------------------------------------- numbers


def average(coll: List) -> float | None:
    return math.fsum(coll) / len(coll) if coll else None


def total(coll: List) -> float | None:
    # Like APOC, add from left to right. The rounding of ``sum`` changed in Python 3.12.
    return reduce(add, map(float, coll), 0.0) if coll else None


LISTS.function(
    "apoc.coll.avg(coll :: LIST<INTEGER | FLOAT>) :: FLOAT",
    "The average of numbers.",
    vector=PlainLists(average, (Kind.INT,)),  # integers only: ``fsum`` of floats can raise
    kernel="average",
)(average)
LISTS.function(
    "apoc.coll.sum(coll :: LIST<INTEGER | FLOAT>) :: FLOAT",
    "The sum of numbers.",
    vector=PlainLists(total, NUMBERS),
    kernel="sum",
)(total)


@LISTS.function(
    "apoc.coll.sumLongs(coll :: LIST<INTEGER | FLOAT>) :: INTEGER",
    "The sum of numbers without their fractions.",
)
def whole_total(coll: List) -> int:
    return sum(map(int, coll))


@LISTS.function(
    "apoc.coll.stdev(list :: LIST<INTEGER | FLOAT>, isBiasCorrected = true :: BOOLEAN) :: "
    "INTEGER | FLOAT",
    "The standard deviation of a sample, or of a population.",
)
def deviation(coll: List, corrected: bool) -> float | None:
    if not coll:
        return None
    if len(coll) == 1:
        return 0
    mean = sum(coll) / len(coll)
    apart = [value - mean for value in coll]
    squares = sum(each * each for each in apart) - sum(apart) ** 2 / len(coll)
    return _int_if_whole(math.sqrt(squares / (len(coll) - corrected)))


@LISTS.function(
    "apoc.coll.runningTotal(list :: LIST<INTEGER | FLOAT>) :: LIST<ANY>",
    "The sum up to each element.",
)
def running_total(items: List) -> list[float] | None:
    return (
        [_int_if_whole(each) for each in itertools.accumulate(map(float, items))] if items else None
    )


def _extreme(coll: List, sign: int) -> Any:
    """Return the greatest element if ``sign`` is 1, and the least if it is -1."""
    # Without a key function, Python orders these elements as Cypher does.
    if order_key_for(coll) is None:
        return (max if sign > 0 else min)(coll, default=None)
    best = coll[0]
    for item in coll[1:]:
        if best is None or compare(item, best) == sign:
            best = item
    return best


@LISTS.function(
    "apoc.coll.max(values :: LIST<ANY>) :: ANY",
    "The greatest element.",
    vector=GREATEST,
    kernel="greatest",
)
@walks
def greatest(values: List) -> Any:
    return _extreme(values, 1)


@LISTS.function(
    "apoc.coll.min(values :: LIST<ANY>) :: ANY", "The least element.", vector=LEAST, kernel="least"
)
@walks
def least(values: List) -> Any:
    return _extreme(values, -1)


# ----------------------------------------------------------------------------- pairs and parts


def _zip(first: List, second: List) -> list[list[Any]]:
    return [[item, second[i] if i < len(second) else None] for i, item in enumerate(first)]


@LISTS.function(
    "apoc.coll.zip(list1 :: LIST<ANY>, list2 :: LIST<ANY>) :: LIST<ANY>",
    "Pairs of elements at the same index of two lists.",
)
def zipped(first: List, second: List | None) -> list[list[Any]] | None:
    if second is None:
        return None
    return _zip(first, second) if second else []


@LISTS.procedure(
    "apoc.coll.zipToRows(list1 :: LIST<ANY>, list2 :: LIST<ANY>) :: (value :: LIST<ANY>)",
    "A row for each pair of elements at the same index of two lists.",
)
def zip_to_rows(call: Call, first: List, second: List) -> Iterator[tuple[Any]]:
    yield from ((pair,) for pair in _zip(first, second))


@LISTS.function(
    "apoc.coll.pairs(list :: LIST<ANY>) :: LIST<ANY>",
    "Each element with the next one; the last with null.",
)
def pairs(items: List) -> list[list[Any]]:
    return _zip(items, items[1:])


@LISTS.function(
    "apoc.coll.pairsMin(list :: LIST<ANY>) :: LIST<ANY>", "Each element but the last with the next."
)
def pairs_min(items: List) -> list[list[Any]]:
    return _zip(items[:-1], items[1:])


@LISTS.function(
    "apoc.coll.pairWithOffset(coll :: LIST<ANY>, offset :: INTEGER) :: LIST<ANY>",
    "Pairs each element with the one `offset` positions after it.",
)
def pair_with_offset(values: List, offset: int) -> list[list[Any]]:
    places = range(offset, offset + len(values))
    return _zip(values, [values[place] if 0 <= place < len(values) else None for place in places])


@LISTS.procedure(
    "apoc.coll.pairWithOffset(coll :: LIST<ANY>, offset :: INTEGER) :: (value :: LIST<ANY>)",
    "A row for each element paired with the one `offset` positions after it.",
)
def pairs_with_offset(call: Call, values: List, offset: int) -> Iterator[tuple[Any]]:
    yield from ((pair,) for pair in pair_with_offset(values, offset))


@LISTS.function(
    "apoc.coll.partition(coll :: LIST<ANY>, batchSize :: INTEGER) :: LIST<ANY>",
    "The list cut into lists of a size.",
    nulls=True,
)
def partition(values: List | None, size: int) -> list[list[Any]]:
    if size < 1:
        raise ValueError("the size of each sublist must be positive.")
    found = values or ()
    return [list(found[start : start + size]) for start in range(0, len(found), size)]


@LISTS.procedure(
    "apoc.coll.partition(coll :: LIST<ANY>, batchSize :: INTEGER) :: (value :: LIST<ANY>)",
    "A row for each part of a size that the list is cut into.",
)
def partitions(call: Call, values: List | None, size: int) -> Iterator[tuple[Any]]:
    yield from ((part,) for part in partition(values, size))


@LISTS.procedure(
    "apoc.coll.split(coll :: LIST<ANY>, value :: ANY) :: (value :: LIST<ANY>)",
    "A row for each part of the list between elements with a value.",
)
def split(call: Call, values: List | None, value: Any) -> Iterator[tuple[Any]]:
    separator = group_key(value)
    runs = itertools.groupby(values or (), lambda item: group_key(item) != separator)
    yield from ((list(run),) for is_part, run in runs if is_part)


# The columns of ``apoc.coll.elements``: a name's suffix, its type, and how a value is converted.
_TYPED_COLUMNS: tuple[tuple[str, str, Callable[[Any], Any]], ...] = (
    ("", "ANY", lambda v: v),
    ("s", "STRING", lambda v: v if isinstance(v, str) else None),
    ("i", "INTEGER", lambda v: int(v) if type(v) in (int, float) else None),
    ("f", "FLOAT", lambda v: float(v) if type(v) in (int, float) else None),
    ("b", "BOOLEAN", lambda v: v if type(v) is bool else None),
    ("l", "LIST<ANY>", lambda v: v if isinstance(v, (list, tuple)) else None),
    ("m", "MAP", lambda v: v if isinstance(v, dict) else None),
    ("n", "NODE", lambda v: v if isinstance(v, NodeRef) else None),
    ("r", "RELATIONSHIP", lambda v: v if isinstance(v, RelationshipRef) else None),
    ("p", "PATH", lambda v: v if isinstance(v, PathRef) else None),
)
_ELEMENTS_MAX = 10
_ELEMENT_COLUMNS = ", ".join(
    f"_{place}{letter} :: {kind}"
    for letter, kind, _ in _TYPED_COLUMNS
    for place in range(1, _ELEMENTS_MAX + 1)
)


@LISTS.procedure(
    "apoc.coll.elements(coll :: LIST<ANY>, limit = -1 :: INTEGER, offset = 0 :: INTEGER) :: "
    f"({_ELEMENT_COLUMNS}, elements :: INTEGER)",
    "The first ten elements as columns, each also by its type: _1, _1s, _1i and so on.",
)
def elements(call: Call, values: List, limit: int, offset: int) -> Iterator[tuple[Any, ...]]:
    found = list(values[offset:] if limit < 0 else values[offset : offset + limit])[:_ELEMENTS_MAX]
    filled = found + [None] * (_ELEMENTS_MAX - len(found))
    yield (*(of(value) for _, _, of in _TYPED_COLUMNS for value in filled), len(found))


# ----------------------------------------------------------------------------- contents


@LISTS.function(
    "apoc.coll.contains(coll :: LIST<ANY>, value :: ANY) :: BOOLEAN",
    "Whether the list has an element with a value.",
    nulls=True,
    vector=PlainLists(lambda coll, sought: sought[0] in coll, seeks=True),
)
@LISTS.function(
    "apoc.coll.containsSorted(coll :: LIST<ANY>, value :: ANY) :: BOOLEAN",
    "Whether a sorted list has an element with a value.",
    nulls=True,
)
@walks
def contains(coll: List | None, value: Any) -> bool:
    return value is not None and group_key(value) in identities(coll or ())


@LISTS.function(
    "apoc.coll.containsAll(coll1 :: LIST<ANY>, coll2 :: LIST<ANY>) :: BOOLEAN",
    "Whether the list has all of some values.",
    nulls=True,
    vector=PlainLists(lambda coll, values: bool(coll) and {*coll}.issuperset(values)),
)
@walks
def contains_all(coll: List | None, values: List | None) -> bool:
    return bool(coll) and contains_all_sorted(coll, values)


@LISTS.function(
    "apoc.coll.containsAllSorted(coll1 :: LIST<ANY>, coll2 :: LIST<ANY>) :: BOOLEAN",
    "Whether a sorted list has all of some values.",
    nulls=True,
)
@walks
def contains_all_sorted(coll: List | None, values: List | None) -> bool:
    if coll is None or values is None or any(value is None for value in values):
        return False
    return _equality_keys(values) <= _equality_keys(coll)


@LISTS.function(
    "apoc.coll.isEqualCollection(coll :: LIST<ANY>, values :: LIST<ANY>) :: BOOLEAN",
    "Whether two lists have the same elements, equally often, in any order.",
    nulls=True,
)
@walks
def is_equal_collection(first: List | None, second: List | None) -> bool:
    if first is None or second is None:
        return first is second
    return Counter(identities(first)).items() == Counter(identities(second)).items()


@LISTS.function(
    "apoc.coll.different(coll :: LIST<ANY>) :: BOOLEAN",
    "Whether no two elements are equal.",
    nulls=True,
)
@walks
def different(values: List | None) -> bool:
    return values is not None and len(_equality_keys(values)) == len(values)


@LISTS.function(
    "apoc.coll.containsDuplicates(coll :: LIST<ANY>) :: BOOLEAN",
    "Whether two elements are equal.",
    nulls=True,
    vector=PlainLists(lambda coll: len({*coll}) < len(coll)),
)
@walks
def contains_duplicates(coll: List | None) -> bool:
    return len(_equality_keys(coll or ())) < len(coll or ())


def _is_nested(value: Any) -> bool:
    return rank_of(value) in (LIST, MAP)


@LISTS.function(
    "apoc.coll.indexOf(coll :: LIST<ANY>, value :: ANY) :: INTEGER",
    "The index of the first element with a value; -1 if there is none.",
    nulls=True,
)
@demands(lambda coll, value: ELEMENT_BYTES * check_size([coll, value]) if _is_nested(value) else 0)
def index_of(coll: List | None, value: Any) -> int:
    if value is None:
        return -1
    wanted = group_key(value)
    skipped = () if _is_nested(value) else (list, tuple, dict)
    for place, item in enumerate(coll or ()):
        if type(item) in OWN_GROUP_KEYS:
            if item == wanted:
                return place
        elif type(item) not in skipped and group_key(item) == wanted:
            return place
    return -1


@LISTS.function(
    "apoc.coll.occurrences(coll :: LIST<ANY>, item :: ANY) :: INTEGER",
    "How many elements have a value.",
    nulls=True,
)
@walks
def occurrences(coll: List | None, item: Any) -> int:
    return 0 if item is None else identities(coll or ()).count(group_key(item))


@LISTS.function(
    "apoc.coll.frequencies(coll :: LIST<ANY>) :: LIST<ANY>",
    "Each distinct element as a map of item and count.",
    nulls=True,
)
@walks
def frequencies(coll: List | None) -> list[dict[str, Any]]:
    first = _distinct(coll or ())
    counts = Counter(identities(coll or ()))
    return [{"count": counts[key], "item": item} for key, item in first.items()]


@LISTS.function(
    "apoc.coll.frequenciesAsMap(coll :: LIST<ANY>) :: MAP",
    "How often each element occurs, by its text.",
    nulls=True,
)
@prints
def frequencies_as_map(coll: List | None) -> dict[str, int]:
    return {text_of(each["item"]): each["count"] for each in frequencies(coll)}


@LISTS.function(
    "apoc.coll.duplicates(coll :: LIST<ANY>) :: LIST<ANY>",
    "The elements that occur more than once.",
    nulls=True,
)
@walks
def duplicates(coll: List | None) -> list[Any]:
    return [each["item"] for each in frequencies(coll) if each["count"] > 1]


@LISTS.function(
    "apoc.coll.duplicatesWithCount(coll :: LIST<ANY>) :: LIST<ANY>",
    "The elements that occur more than once, as maps of item and count.",
    nulls=True,
)
@walks
def duplicates_with_count(coll: List | None) -> list[dict[str, Any]]:
    return [each for each in frequencies(coll) if each["count"] > 1]


# ----------------------------------------------------------------------------- sets


@LISTS.function(
    "apoc.coll.toSet(coll :: LIST<ANY>) :: LIST<ANY>",
    "The distinct elements.",
    vector=DISTINCT,
    kernel="distinct",
)
@walks
def to_set(values: List) -> list[Any]:
    return list(_distinct(values).values())


@LISTS.function(
    "apoc.coll.union(list1 :: LIST<ANY>, list2 :: LIST<ANY>) :: LIST<ANY>",
    "The distinct elements of two lists.",
    nulls=True,
    vector=DISTINCT,
)
@walks
def union(first: List | None, second: List | None) -> List | None:
    if first is None or second is None:
        return second if first is None else first
    return list(_distinct([*first, *second]).values())


@LISTS.function(
    "apoc.coll.unionAll(list1 :: LIST<ANY>, list2 :: LIST<ANY>) :: LIST<ANY>",
    "The elements of two lists, concatenated.",
    nulls=True,
)
def union_all(first: List | None, second: List | None) -> List | None:
    if first is None or second is None:
        return second if first is None else first
    check_elements(len(first) + len(second))
    return [*first, *second]


@LISTS.function(
    "apoc.coll.subtract(list1 :: LIST<ANY>, list2 :: LIST<ANY>) :: LIST<ANY>",
    "The distinct elements of the first list that the second does not have.",
    vector=PlainLists(lambda a, b: dict.fromkeys(_lacking(a, b)), selects=True),
)
@walks
def subtract(first: List, second: List | None) -> list[Any]:
    gone = _equality_keys(second or ())
    return [item for key, item in _distinct(first).items() if key not in gone]


@LISTS.function(
    "apoc.coll.removeAll(list1 :: LIST<ANY>, list2 :: LIST<ANY>) :: LIST<ANY>",
    "The elements of the first list that the second does not have.",
    vector=PlainLists(_lacking, selects=True),
)
@walks
def remove_all(first: List, second: List | None) -> list[Any]:
    gone = _equality_keys(second or ())
    return [item for item, key in zip(first, identities(first), strict=True) if key not in gone]


@LISTS.function(
    "apoc.coll.intersection(list1 :: LIST<ANY>, list2 :: LIST<ANY>) :: LIST<ANY>",
    "The distinct elements that both lists have.",
    nulls=True,
    vector=PlainLists(lambda a, b: dict.fromkeys(filter({*b}.__contains__, a)), selects=True),
)
@walks
def intersection(first: List | None, second: List | None) -> list[Any]:
    kept = _equality_keys(second or ())
    return [item for key, item in _distinct(first or ()).items() if key in kept]


@LISTS.function(
    "apoc.coll.disjunction(list1 :: LIST<ANY>, list2 :: LIST<ANY>) :: LIST<ANY>",
    "The distinct elements that only one of the lists has.",
    nulls=True,
)
@walks
def disjunction(first: List | None, second: List | None) -> List | None:
    if first is None or second is None:
        return second if first is None else first
    both = _equality_keys(first) & _equality_keys(second)
    return [item for key, item in _distinct([*first, *second]).items() if key not in both]


@LISTS.function(
    "apoc.coll.dropDuplicateNeighbors(list :: LIST<ANY>) :: LIST<ANY>",
    "The list without elements that equal the one before them.",
)
@walks
def drop_duplicate_neighbors(items: List) -> list[Any]:
    found: list[Any] = []
    last = None
    for item, key in zip(items, identities(items), strict=True):
        if key != last:
            found.append(item)
            last = key
    return found


# ----------------------------------------------------------------------------- changed lists


@LISTS.function(
    "apoc.coll.flatten(coll :: LIST<ANY>, recursive = false :: BOOLEAN) :: LIST<ANY>",
    "The list with the lists in it unpacked; all levels of them if recursive.",
    nulls=True,
)
@demands(
    lambda coll, recursive: (
        ELEMENT_BYTES * check_size(coll, flattened=_ALL_LEVELS if recursive else _ONE_LEVEL)
    )
)
def flatten(coll: List | None, recursive: bool) -> list[Any]:
    found: list[Any] = []
    _unpack(coll or (), _ALL_LEVELS if recursive else _ONE_LEVEL, found)
    return found


def _unpack(items: List, levels: int, found: list[Any]) -> None:
    for item in items:
        if levels and isinstance(item, (list, tuple)) and type(item) in (list, tuple):
            _unpack(item, levels - 1, found)
        else:
            found.append(item)
    check_elements(len(found))


@LISTS.function(
    "apoc.coll.set(coll :: LIST<ANY>, index :: INTEGER, value :: ANY) :: LIST<ANY>",
    "Replaces the element at an index.",
)
def with_value(coll: List, index: int, value: Any) -> List:
    if value is None or not 0 <= index < len(coll):
        return coll
    return [*coll[:index], value, *coll[index + 1 :]]


@LISTS.function(
    "apoc.coll.insert(coll :: LIST<ANY>, index :: INTEGER, value :: ANY) :: LIST<ANY>",
    "Inserts a value into a list at an index.",
)
def insert(coll: List, index: int, value: Any) -> List:
    return coll if value is None else insert_all(coll, index, [value])


@LISTS.function(
    "apoc.coll.insertAll(coll :: LIST<ANY>, index :: INTEGER, values :: LIST<ANY>) :: LIST<ANY>",
    "Inserts values into a list at an index.",
)
def insert_all(coll: List, index: int, values: List | None) -> List:
    if not values or not 0 <= index <= len(coll):
        return coll
    check_elements(len(coll) + len(values))
    return [*coll[:index], *values, *coll[index:]]


@LISTS.function(
    "apoc.coll.remove(coll :: LIST<ANY>, index :: INTEGER, length = 1 :: INTEGER) :: LIST<ANY>",
    "Removes `length` elements, starting at an index.",
)
def remove(coll: List, index: int, length: int) -> List:
    if not 0 <= index < len(coll) or length <= 0:
        return coll
    return [*coll[:index], *coll[index + length :]]


@LISTS.function(
    "apoc.coll.fill(item :: STRING, count :: INTEGER) :: LIST<ANY>",
    "A list of `count` copies of an item.",
)
@demands(lambda item, count: ELEMENT_BYTES * check_elements(count))
def fill(item: str, count: int) -> list[Any]:
    if count < 0:
        raise ValueError("the number of items must not be negative.")
    return [item] * count


@LISTS.function(
    "apoc.coll.combinations(coll :: LIST<ANY>, minSelect :: INTEGER, maxSelect = -1 :: INTEGER) "
    ":: LIST<ANY>",
    "All combinations of the given size, or of each size from a minimum to a maximum.",
    nulls=True,
    context=True,
)
def combinations(context: Context, coll: List | None, fewest: int, most: int) -> list[list[Any]]:
    most = fewest if most == -1 else most
    if not coll or not 1 <= fewest <= most <= len(coll):
        return []
    sizes = range(fewest, most + 1)
    for elements in itertools.accumulate(size * math.comb(len(coll), size) for size in sizes):
        check_elements(elements)
    found: list[list[Any]] = []
    for size in sizes:
        # Combinations are ordered by their last element, then by the one before it, and so on.
        backwards = itertools.combinations(reversed(coll), size)
        found += reversed(counted((list(reversed(chosen)) for chosen in backwards), context))
    return found


# ----------------------------------------------------------------------------- order


@LISTS.function(
    "apoc.coll.sort(coll :: LIST<ANY>) :: LIST<ANY>",
    "The sorted list.",
    nulls=True,
    vector=SORTED,
    kernel="sort",
)
@walks
def ordered(coll: List | None) -> list[Any]:
    return sorted_in_pieces(coll or (), order_key_for(coll or ()))


@LISTS.function(
    "apoc.coll.sortText(coll :: LIST<STRING>, conf = {} :: MAP) :: LIST<ANY>",
    "Sorts strings alphabetically.",
    nulls=True,
)
@prints
def ordered_texts(coll: List | None, conf: Any) -> list[Any]:
    return sorted_in_pieces(coll or (), _dictionary_key)


def _dictionary_key(text: str) -> tuple[str, str, str]:
    """A sort key for text: letters first, then accents, then lower before upper case."""
    plain = unicodedata.normalize("NFD", text)
    letters = (
        plain if plain.isascii() else "".join(itertools.filterfalse(unicodedata.combining, plain))
    )
    return letters.casefold(), plain.casefold(), text.swapcase()


def _compare(first: Any, second: Any) -> int:
    """Compare two values, with null first, and different types ordered by their texts."""
    if first is None or second is None:
        return (first is not None) - (second is not None)
    found = compare(first, second)
    if found in (-1, 0, 1):
        return found
    a = text_of(first)
    b = text_of(second)
    return (a > b) - (a < b)


def _sorted_by(coll: List, name: str, read: Callable[[Any, str], Any]) -> list[Any]:
    """Sort a list by a property, descending unless its name begins with ``^``."""
    key = name.removeprefix("^")
    values = [read(item, key) for item in coll]
    step = -1 if key == name else 1  # reversing twice keeps the order of equal items
    places = range(len(values))[::step]
    if order_key_for(values) is None:
        order = sorted_in_pieces(places, values.__getitem__)
    else:
        order = sorted(places, key=list(map(cmp_to_key(_compare), values)).__getitem__)
    return [coll[place] for place in order[::step]]


def _value_in(map: Any, key: str) -> Any:
    return map.get(key)


@LISTS.function(
    "apoc.coll.sortNodes(coll :: LIST<NODE>, prop :: STRING) :: LIST<ANY>",
    "Sorts nodes by a property, descending, or ascending if its name begins with ^.",
    nulls=True,
    context=True,
)
def ordered_nodes(context: Context, coll: List | None, name: str) -> list[Any]:
    return _sorted_by(coll or (), name, partial(property_from, context))


@LISTS.function(
    "apoc.coll.sortMaps(list :: LIST<MAP>, prop :: STRING) :: LIST<ANY>",
    "Sorts maps by a key, descending, or ascending if its name begins with ^.",
    nulls=True,
)
@demands(
    lambda coll, name: (
        ELEMENT_BYTES * check_size([item.get(name.removeprefix("^")) for item in coll])
    )
)
def ordered_maps(coll: List | None, name: str) -> list[Any]:
    return _sorted_by(coll or (), name, _value_in)


@LISTS.function(
    "apoc.coll.sortMulti(coll :: LIST<MAP>, orderFields = [] :: LIST<STRING>, "
    "limit = -1 :: INTEGER, skip = 0 :: INTEGER) :: LIST<ANY>",
    "Sorts maps by keys, each descending unless its name begins with ^.",
)
def ordered_by_many(coll: List, names: List | None, limit: int, skip: int) -> list[Any]:
    maps = list(coll)
    present_keys = {key for item in maps for key in item} if len(names or ()) > 1 else None
    # The sort is stable, so sort by the least important key first.
    for name in reversed(dict.fromkeys(names or ())):
        if present_keys is None or name.removeprefix("^") in present_keys:
            maps = _sorted_by(maps, name, _value_in)
    maps = maps[max(skip, 0) :]
    return maps if limit == -1 else maps[:limit]


# ----------------------------------------------------------------------------- random selection


@LISTS.function(
    "apoc.coll.shuffle(coll :: LIST<ANY>) :: LIST<ANY>",
    "The list in random order.",
    nulls=True,
    context=True,
    volatile=True,
)
def shuffle(context: Context, coll: List | None) -> list[Any]:
    return context.random.sample(list(coll or ()), len(coll or ()))


@LISTS.function(
    "apoc.coll.randomItem(coll :: LIST<ANY>) :: ANY",
    "An element chosen at random.",
    context=True,
    volatile=True,
)
def random_item(context: Context, coll: List) -> Any:
    return context.random.choice(coll) if coll else None


@LISTS.function(
    "apoc.coll.randomItems(coll :: LIST<ANY>, itemCount :: INTEGER, "
    "allowRepick = false :: BOOLEAN) :: LIST<ANY>",
    "A random sample of the given size, without replacement unless `allowRepick` is true.",
    nulls=True,
    context=True,
    volatile=True,
)
def random_items(context: Context, coll: List | None, count: int, again: bool) -> list[Any]:
    if not coll or count <= 0:
        return []
    check_elements(count)
    if again:
        context.budget.expect(ELEMENT_BYTES * count)
        return counted((context.random.choice(coll) for _ in range(count)), context)
    return context.random.sample(list(coll), min(count, len(coll)))
