"""``apoc.map``: functions of maps.

Each decorator declares a Cypher function by its signature and description
(``support/definition.py``). A null first argument gives null, unless ``nulls=True``. ``@walks`` and
``@demands`` estimate a call's memory before it runs. No function changes its arguments.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from rayft.graph.cypher.functions.demands import ELEMENT_BYTES, demands, walks
from rayft.graph.cypher.runtime.evaluation import Context
from rayft.graph.library.apoc.support.definition import Namespace
from rayft.graph.library.apoc.support.values import (
    check_elements,
    identities,
    property_from,
    text_of,
)
from rayft.graph.storage.reading.interface import scan_pages
from rayft.graph.values.references import NodeRef
from rayft.graph.values.semantics import group_key
from rayft.graph.values.sizes import check_size

MAPS = Namespace()
Map = Mapping[str, Any]
List = Sequence[Any]
_PAGE = 4_096  # tuning only; tests vary it from 1 to 16


def _from_lists(keys: List, values: List) -> Map:
    if len(keys) != len(values):
        raise ValueError(
            f"the two lists must have the same length, but there are {len(keys)} keys and "
            f"{len(values)} values."
        )
    return from_pairs(zip(keys, values, strict=True))


@MAPS.function(
    "apoc.map.fromPairs(pairs :: LIST<LIST<ANY>>) :: MAP", "A map of pairs of key and value."
)
def from_pairs(pairs: Iterable[Any]) -> Map:
    keyed = (pair for pair in pairs if pair and pair[0] is not None)
    return {text_of(pair[0]): pair[1] if len(pair) > 1 else None for pair in keyed}


@MAPS.function(
    "apoc.map.fromLists(keys :: LIST<STRING>, values :: LIST<ANY>) :: MAP",
    "A map of keys and of the values at the same index of another list.",
)
def from_lists(keys: List, values: List | None) -> Map | None:
    return None if values is None else _from_lists(keys, values)


@MAPS.function(
    "apoc.map.fromValues(values :: LIST<ANY>) :: MAP", "A map from alternating keys and values."
)
def from_values(values: List) -> Map:
    check_size(values[::2], texts=True)
    return from_pairs(zip(values[::2], values[1::2], strict=False))


@MAPS.function(
    "apoc.map.fromNodes(label :: STRING, prop :: STRING) :: MAP",
    "The nodes with a label, by the text of a property.",
    context=True,
)
def from_nodes(context: Context, label: str, key: str) -> Map:
    found: dict[str, Any] = {}
    for ids in scan_pages(context.root.scan_nodes, label, _PAGE, context.deadline_check):
        values = context.root.node_property(ids, key).to_list()
        for id, value in zip(ids.tolist(), values, strict=True):
            if value is not None:
                found[text_of(value)] = NodeRef(id)
        check_elements(len(found))
    return found


def _keyed_by_property(context: Context, values: List, key: str) -> Iterable[tuple[str, Any]]:
    for value in values:
        id = property_from(context, value, key)
        if id is not None:
            yield text_of(id), value


@MAPS.function(
    "apoc.map.groupBy(values :: LIST<ANY>, key :: STRING) :: MAP",
    "Indexes maps or entities by a property; the last one with a value wins.",
    context=True,
)
def group_by(context: Context, values: List, key: str) -> Map:
    return dict(_keyed_by_property(context, values, key))


@MAPS.function(
    "apoc.map.groupByMulti(values :: LIST<ANY>, key :: STRING) :: MAP",
    "Groups maps or entities by a property.",
    context=True,
)
def group_by_multi(context: Context, values: List, key: str) -> Map:
    found: dict[str, list[Any]] = {}
    for id, value in _keyed_by_property(context, values, key):
        found.setdefault(id, []).append(value)
    return found


@MAPS.function(
    "apoc.map.values(map :: MAP, keys = [] :: LIST<STRING>, addNullsForMissing = false :: BOOLEAN)"
    " :: LIST<ANY>",
    "The values of some keys.",
)
def values(map: Map, keys: List | None, nulls: bool) -> list[Any]:
    return [map.get(key) for key in keys or () if nulls or key in map]


@MAPS.function("apoc.map.merge(map1 :: MAP, map2 :: MAP) :: MAP", "Merges two maps.", nulls=True)
def merge(first: Map | None, second: Map | None) -> Map:
    return {**(first or {}), **(second or {})}


@MAPS.function("apoc.map.mergeList(maps :: LIST<MAP>) :: MAP", "Merges a list of maps.")
def merge_list(maps: List) -> Map:
    return {key: value for map in maps for key, value in (map or {}).items()}


def _with_defaults(keys: List, given: List | None) -> Iterable[tuple[str, Any]]:
    known = given or ()
    return ((key, known[i] if i < len(known) else None) for i, key in enumerate(keys))


@MAPS.function(
    "apoc.map.get(map :: MAP, key :: STRING, value = null :: ANY, fail = true :: BOOLEAN) :: ANY",
    "The value of a key, or a default; fails if there is neither.",
)
def get(map: Map, key: str, default: Any, fail: bool) -> Any:
    if fail and default is None and key not in map:
        raise ValueError(f"Key {key} is not of one of the existing keys {text_of(list(map))}")
    return map.get(key, default)


@MAPS.function(
    "apoc.map.mget(map :: MAP, keys :: LIST<STRING>, values = [] :: LIST<ANY>, "
    "fail = true :: BOOLEAN) :: LIST<ANY>",
    "The values of keys, or their defaults; fails if there is neither.",
)
def mget(map: Map, keys: List | None, given: List, fail: bool) -> Any:
    return keys and [get(map, key, value, fail) for key, value in _with_defaults(keys, given)]


@MAPS.function(
    "apoc.map.submap(map :: MAP, keys :: LIST<STRING>, values = [] :: LIST<ANY>, "
    "fail = true :: BOOLEAN) :: MAP",
    "The map with some keys only, or their defaults; fails if there is neither.",
)
def submap(map: Map, keys: List | None, given: List, fail: bool) -> Any:
    if keys is None:
        return None
    return {key: get(map, key, value, fail) for key, value in _with_defaults(keys, given)}


def _entry_setter(make: Callable[..., Map | None]) -> Callable[..., Map]:
    """Build a function such as ``apoc.map.setKey``, which adds entries to a map.

    ``make`` builds the new entries from the function's remaining arguments.
    """

    def change(map: Map | None, *arguments: Any) -> Map:
        added = make(*arguments) if None not in arguments[:1] else None
        return merge(map, added)

    return change


for _name, _arguments, _make in (
    ("setKey", "key :: STRING, value :: ANY", lambda key, value: {key: value}),
    ("setEntry", "key :: STRING, value :: ANY", lambda key, value: {key: value}),
    ("setPairs", "pairs :: LIST<LIST<ANY>>", from_pairs),
    ("setLists", "keys :: LIST<STRING>, values :: LIST<ANY>", _from_lists),
    ("setValues", "pairs :: LIST<ANY>", from_values),
):
    MAPS.function(
        f"apoc.map.{_name}(map :: MAP, {_arguments}) :: MAP",
        "The map with these keys added or replaced.",
        nulls=True,
    )(_entry_setter(_make))


def _without(source: Map, keys: frozenset[str], deep: bool) -> dict[str, Any]:
    """Copy a map without ``keys``. With ``deep``, also clean nested maps, and drop empty values."""
    result = {key: value for key, value in source.items() if key not in keys}
    if not deep:
        return result
    check_size(result)
    for key, value in list(result.items()):
        if isinstance(value, dict):
            result[key] = _without(value, keys, deep)
        elif type(value) is list:
            items = [_without(v, keys, deep) if isinstance(v, dict) else v for v in value]
            result[key] = [item for item in items if item != {}]
        if result[key] in ({}, []):
            del result[key]
    return result


@MAPS.function(
    "apoc.map.removeKey(map :: MAP, key :: STRING, config = {} :: MAP) :: MAP",
    "The map without a key; {recursive: true} also takes it out of maps inside.",
)
def remove_key(map: Map, key: str, config: Map | None) -> Map:
    return remove_keys(map, [key], config) if key in map else map


@MAPS.function(
    "apoc.map.removeKeys(map :: MAP, keys :: LIST<STRING>, config = {} :: MAP) :: MAP",
    "The map without some keys; {recursive: true} also takes them out of maps inside.",
)
def remove_keys(map: Map, keys: List, config: Map | None) -> Map:
    deep = bool((config or {}).get("recursive"))
    return _without(map, frozenset(keys), deep)


@MAPS.function(
    "apoc.map.clean(map :: MAP, keys :: LIST<STRING>, values :: LIST<ANY>) :: MAP",
    "The map without null, and without some keys and values.",
)
@walks
def clean(map: Map, keys: List, gone: List) -> Map:
    refused = set(identities(gone))
    dropped = frozenset(keys)
    return {
        key: value
        for key, value in map.items()
        if key not in dropped
        and value is not None
        and group_key(value) not in refused
        and text_of(value) not in refused
    }


@MAPS.function(
    "apoc.map.updateTree(tree :: MAP, key :: STRING, data :: LIST<LIST<ANY>>) :: MAP",
    "A tree of maps, to each of which data is added by the value of its key: [value, map] pairs.",
)
@walks
def update_tree(tree: Map, key: str, data: List) -> Map:
    added: dict[Any, Map] = {}
    for entry in data:
        if len(entry) < 2 or not isinstance(entry[1], dict):
            raise ValueError(f"Wrong data list entry: {text_of(entry)}")
        added[group_key(entry[0])] = entry[1]

    def visit(value: Any) -> Any:
        if type(value) is list:
            return [visit(item) for item in value]
        if not isinstance(value, dict):
            return value
        whole = {**value, **added.get(group_key(value.get(key)), {})}
        return {name: visit(item) for name, item in whole.items()}

    changed: Map = visit(tree)
    return changed


@MAPS.function(
    "apoc.map.flatten(map :: MAP, delimiter = '.' :: STRING) :: MAP",
    "Flattens a nested map, with keys joined by a delimiter.",
)
@demands(lambda map, delimiter: check_size(map) * (ELEMENT_BYTES + len(delimiter or ".")))
def flatten(map: Map, delimiter: str | None) -> Map:
    return dict(_leaves(map, "", delimiter or "."))


def _leaves(held: Map, prefix: str, delimiter: str) -> Iterable[tuple[str, Any]]:
    for key, value in held.items():
        if isinstance(value, dict):
            yield from _leaves(value, prefix + key + delimiter, delimiter)
        else:
            yield prefix + key, value


@MAPS.function(
    "apoc.map.unflatten(map :: MAP, delimiter = '.' :: STRING) :: MAP",
    "A map of maps from one whose keys are joined by a delimiter.",
)
def unflatten(map: Map, delimiter: str | None) -> Map:
    result: dict[str, Any] = {}
    owned: dict[int, Map] = {}  # the maps created here, keyed by id(); only these may change
    for joined_key, value in map.items():
        *path, last = joined_key.split((delimiter or "").strip() or ".")
        level = result
        for key in path:
            inner = level.get(key, {})
            if not isinstance(inner, dict):
                raise ValueError(
                    f"the key `{joined_key}` cannot be nested, because `{key}` already has a value "
                    "that is not a map."
                )
            if id(inner) not in owned:
                inner = level[key] = dict(inner)
                owned[id(inner)] = inner
            level = inner
        level[last] = value
    return result


@MAPS.function(
    "apoc.map.sortedProperties(map :: MAP, ignoreCase = true :: BOOLEAN) :: LIST<ANY>",
    "Pairs of key and value, in the order of the keys.",
)
def sorted_properties(map: Map, ignore_case: bool) -> list[Any]:
    order = (lambda key: (key.lower(), key)) if ignore_case else (lambda key: (key, key))
    return [[key, map[key]] for key in sorted(map, key=order)]
