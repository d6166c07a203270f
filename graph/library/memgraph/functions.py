"""Functions of Memgraph's library. Most are those of APOC under other names.

``_TABLE`` maps each Memgraph signature to the equivalent APOC function, which takes the same
arguments in the same order.
"""

import re
from collections.abc import Callable
from decimal import Decimal, localcontext
from typing import Any, Final

from rayft.graph.cypher.functions.demands import prints
from rayft.graph.cypher.functions.numeric import ROUNDINGS
from rayft.graph.cypher.functions.similarity import FAMILY as SIMILARITIES
from rayft.graph.cypher.functions.similarity import cosine
from rayft.graph.library.apoc.conversions import from_json
from rayft.graph.library.apoc.registry import NAMESPACES
from rayft.graph.library.apoc.support.definition import Namespace, failure
from rayft.graph.library.apoc.support.values import text_of

FUNCTIONS = Namespace()

_TABLE: Final = """
collections.avg(numbers :: LIST<INTEGER | FLOAT>) :: FLOAT = apoc.coll.avg
collections.contains(coll :: LIST<ANY>, value :: ANY) :: BOOLEAN = apoc.coll.contains
collections.contains_all(coll :: LIST<ANY>, values :: LIST<ANY>) :: BOOLEAN = apoc.coll.containsAll
collections.contains_sorted(coll :: LIST<ANY>, value :: ANY) :: BOOLEAN = apoc.coll.containsSorted
collections.disjunction(first :: LIST<ANY>, second :: LIST<ANY>) :: LIST<ANY> = apoc.coll.disjunction
collections.duplicates(coll :: LIST<ANY>) :: LIST<ANY> = apoc.coll.duplicates
collections.flatten(list :: LIST<ANY>, recursive = false :: BOOLEAN) :: LIST<ANY> = apoc.coll.flatten
collections.frequencies_as_map(coll :: LIST<ANY>) :: MAP = apoc.coll.frequenciesAsMap
collections.index_of(coll :: LIST<ANY>, value :: ANY) :: INTEGER = apoc.coll.indexOf
collections.intersection(first :: LIST<ANY>, second :: LIST<ANY>) :: LIST<ANY> = apoc.coll.intersection
collections.max(values :: LIST<ANY>) :: ANY = apoc.coll.max
collections.min(values :: LIST<ANY>) :: ANY = apoc.coll.min
collections.pairs(list :: LIST<ANY>) :: LIST<ANY> = apoc.coll.pairs
collections.remove_all(first :: LIST<ANY>, second :: LIST<ANY>) :: LIST<ANY> = apoc.coll.removeAll
collections.sort(coll :: LIST<ANY>) :: LIST<ANY> = apoc.coll.sort
collections.subtract(first :: LIST<ANY>, second :: LIST<ANY>) :: LIST<ANY> = apoc.coll.subtract
collections.sum(numbers :: LIST<INTEGER | FLOAT>) :: FLOAT = apoc.coll.sum
collections.sum_longs(numbers :: LIST<INTEGER | FLOAT>) :: INTEGER = apoc.coll.sumLongs
collections.to_set(values :: LIST<ANY>) :: LIST<ANY> = apoc.coll.toSet
collections.union(first :: LIST<ANY>, second :: LIST<ANY>) :: LIST<ANY> = apoc.coll.union
collections.union_all(first :: LIST<ANY>, second :: LIST<ANY>) :: LIST<ANY> = apoc.coll.unionAll
convert.from_json_list(list :: STRING, path = '' :: STRING, options = null :: LIST<STRING>) :: LIST<ANY> = apoc.convert.fromJsonList
convert.from_json_map(map :: STRING, path = '' :: STRING, options = null :: LIST<STRING>) :: MAP = apoc.convert.fromJsonMap
convert.to_json(value :: ANY) :: STRING = apoc.convert.toJson
convert.to_map(map :: ANY) :: MAP = apoc.convert.toMap
date.add(time :: INTEGER, unit :: STRING, add_value :: INTEGER, add_unit :: STRING) :: INTEGER = apoc.date.add
label.exists(node :: ANY, label :: STRING) :: BOOLEAN = apoc.label.exists
map.flatten(map :: MAP, delimiter = '.' :: STRING) :: MAP = apoc.map.flatten
map.from_lists(keys :: LIST<STRING>, values :: LIST<ANY>) :: MAP = apoc.map.fromLists
map.from_pairs(pairs :: LIST<LIST<ANY>>) :: MAP = apoc.map.fromPairs
map.from_values(values :: LIST<ANY>) :: MAP = apoc.map.fromValues
map.merge(first :: MAP, second :: MAP) :: MAP = apoc.map.merge
map.remove_key(map :: MAP, key :: STRING, config = {} :: MAP) :: MAP = apoc.map.removeKey
map.remove_keys(map :: MAP, keys :: LIST<STRING>, config = {} :: MAP) :: MAP = apoc.map.removeKeys
map.set_key(map :: MAP, key :: STRING, value :: ANY) :: MAP = apoc.map.setKey
node.degree_in(node :: NODE, type = '' :: STRING) :: INTEGER = apoc.node.degree.in
node.degree_out(node :: NODE, type = '' :: STRING) :: INTEGER = apoc.node.degree.out
path.combine(first :: PATH, second :: PATH) :: PATH = apoc.path.combine
path.elements(path :: PATH) :: LIST<ANY> = apoc.path.elements
path.slice(path :: PATH, offset = 0 :: INTEGER, length = -1 :: INTEGER) :: PATH = apoc.path.slice
text.distance(text1 :: STRING, text2 :: STRING) :: INTEGER = apoc.text.distance
text.indexOf(text :: STRING, lookup :: STRING, from = 0 :: INTEGER, to = -1 :: INTEGER) :: INTEGER = apoc.text.indexOf
text.regReplace(text :: STRING, regex :: STRING, replacement :: STRING) :: STRING = apoc.text.regreplace
text.replace(text :: STRING, regex :: STRING, replacement :: STRING) :: STRING = apoc.text.replace
"""  # noqa: E501 - a table


def source_of(name: str) -> tuple[Callable[..., Any], dict[str, Any], str]:
    """The implementation, call options and description of an APOC function."""
    space = next(space for space in NAMESPACES if name in space.sources)
    text = next(each.text for each in space.descriptions if each.name == name)
    return *space.sources[name], text


for _line in _TABLE.strip().splitlines():
    _signature, _, _name = _line.rpartition(" = ")
    _implementation, _options, _text = source_of(_name)
    FUNCTIONS.function(_signature, _text, **_options)(_implementation)


@FUNCTIONS.function(
    "convert.str2object(string :: STRING) :: ANY", "The value parsed from JSON text."
)
def value_of_json(text: str) -> Any:
    return from_json(text)


@FUNCTIONS.function(
    "vector_search.cosine_similarity(vector1 :: ANY, vector2 :: ANY) :: FLOAT",
    "The cosine of the angle between two vectors, from -1 to 1.",
    vector=SIMILARITIES.functions["gds.similarity.cosine"].vector,
)
def cosine_similarity(one: Any, other: Any) -> float | None:
    return None if other is None else cosine(one, other)


_DIGITS_MAX: Final = 400


@FUNCTIONS.function(
    "math.round(value :: FLOAT, precision = 0 :: INTEGER, mode = 'HALF_UP' :: STRING) :: FLOAT",
    "Rounds a number to the given decimal places. Negative places mean tens, hundreds and so on.",
)
def rounded(value: float, precision: int, mode: str) -> float:
    if value in (float("inf"), float("-inf")) or value != value:
        return value
    with localcontext() as settings:
        settings.prec = 2 * _DIGITS_MAX
        unit = Decimal(1).scaleb(-max(min(precision, _DIGITS_MAX), -_DIGITS_MAX))
        number = Decimal(repr(value))
        if mode.upper() == "UNNECESSARY":
            if number != number.quantize(unit):
                raise ValueError(f"{value} has more than {precision} decimal places.")
            return value
        if mode.upper() not in ROUNDINGS:
            raise ValueError(f"The mode must be one of {', '.join(ROUNDINGS)}, not {mode}.")
        return float(number.quantize(unit, rounding=ROUNDINGS[mode.upper()]))


_md5_of_list: Final = source_of("apoc.util.md5")[0]


@FUNCTIONS.function(
    "util_module.md5(values :: ANY) :: STRING", "The MD5 hash of a value, or of a list of them."
)
@prints
def md5(values: Any) -> Any:
    return _md5_of_list(values if isinstance(values, list) else [values])


_PLACEHOLDER: Final = re.compile(r"\{\{|\}\}|\{(\d*)\}")


def formatted(text: str, values: list[Any]) -> str:
    """Fill the placeholders ``{}``, or ``{0}``, ``{1}`` and so on, with values."""
    rest = iter(values)

    def value(found: re.Match[str]) -> str:
        if found[1] is None:
            return found[0][0]  # {{ means {
        try:
            chosen = values[int(found[1])] if found[1] else next(rest)
        except IndexError, StopIteration:
            raise ValueError(f"There are fewer values than placeholders in {text!r}.") from None
        return chosen if isinstance(chosen, str) else text_of(chosen)

    return _PLACEHOLDER.sub(value, text)


# Python's format specifiers. Each consumes the next value.
_FORMATS: Final = re.compile(r"%[\d.]*[a-z]")


# This function is deliberately declared without `asserts`. With that flag, it would also fail for
# rows that the rest of a MATCH excludes.
@FUNCTIONS.function(
    "mgps.validate_predicate(predicate :: BOOLEAN, message :: STRING, params :: LIST<ANY>) :: "
    "BOOLEAN",
    "Ends the query with a message, such as 'Wrong age: %i', if the predicate is true; else true.",
    nulls=True,
)
def validate_predicate(predicate: bool | None, message: str, values: list[Any] | None) -> bool:
    if predicate:
        text = message.replace("{", "{{").replace("}", "}}")
        raise failure(formatted(_FORMATS.sub("{}", text), values or []))
    return True
