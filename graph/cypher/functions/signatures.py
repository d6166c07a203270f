"""The static types of the arguments and results of functions.

The analysis type-checks calls against these signatures. The planner derives from them the type of a
call, and whether it can fail. A function without an entry takes and returns anything, and can fail.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import reduce
from typing import Final

from rayft.graph.cypher.syntax.kinds import ANY, NULL, SIZE, common, element, family, list_of
from rayft.graph.cypher.syntax.trees import GQL_NAMES, MEMGRAPH_NAMES

__all__ = ["Signature", "signature_of"]

# Other names of functions, with the same kinds of arguments and results.
_ALIASES: Final = GQL_NAMES | {hidden: name for name, hidden in MEMGRAPH_NAMES.items()}
_ALWAYS: Final = frozenset({ANY})


@dataclass(frozen=True, slots=True)
class Signature:
    """A function's static signature. A *family* is a type without its element type.

    Attributes:
        result: a kind, or a rule: ``first`` (the kind of the first argument), ``element`` (of its
            elements), ``list of first``, or ``common`` (what all arguments share).
        first: the families that the first argument may have.
        exact: the number of arguments, if only one number is allowed.
        arguments: the families that each argument may have. A Float parameter in an Integer's
            position passes this check, and is truncated at run time.
        total: a call cannot fail if all its arguments have one of these families.
        is_size: the integers in the result of a total call have the kind ``SIZE``.
    """

    result: str = ANY
    first: frozenset[str] | None = None
    exact: int | None = None
    arguments: tuple[frozenset[str], ...] = ()
    total: frozenset[str] = frozenset()
    is_size: bool = False

    def result_of(self, kinds: Sequence[str]) -> str:
        """The kind of the result for arguments of these kinds."""
        given = kinds[0] if kinds else ANY
        if self.result == "first":
            return given
        if self.result == "element":
            return element(given)
        if self.result == "list of first":
            return list_of(ANY if given == NULL else given)
        if self.result == "common":
            return reduce(common, kinds, NULL)
        return self.result

    def is_total_for(self, kinds: Sequence[str]) -> bool:
        """Whether a call with arguments of these kinds cannot fail."""
        if self.total == _ALWAYS:
            return True
        # A call with three arguments is ``range`` with a step, which fails if the step is 0.
        return 0 < len(kinds) <= 2 and self.total.issuperset(map(family, kinds))


def _signatures() -> dict[str, Signature]:
    entity = frozenset({"node", "relationship"})
    node, relationship = frozenset({"node"}), frozenset({"relationship"})
    path, lists = frozenset({"path"}), frozenset({"list"})
    sized = path | lists | {"map", "string"}
    found = {
        "coalesce": Signature("common", total=_ALWAYS),
        "collect": Signature("list of first", exact=1, total=_ALWAYS),
        "count": Signature("integer", exact=1, total=_ALWAYS),
        "elementid": Signature("string", entity, 1, total=entity),
        "endnode": Signature("node", relationship, 1),
        "head": Signature("element", lists, 1, total=lists),
        "id": Signature("integer", entity, 1, total=entity),
        "keys": Signature("list of string", entity | {"map"}, 1, total=entity),
        "labels": Signature("list of string", node, 1, total=node),
        "last": Signature("element", lists, 1, total=lists),
        "length": Signature("integer", sized, 1, total=path, is_size=True),
        "max": Signature("first", exact=1, total=_ALWAYS),
        "min": Signature("first", exact=1, total=_ALWAYS),
        "nodes": Signature("list of node", path, 1, total=path),
        "percentilecont": Signature("float", exact=2),
        "percentiledisc": Signature(ANY, exact=2),
        "properties": Signature("map", entity | {"map"}, 1, total=entity),
        "path_length": Signature("integer", path, 1),
        "range": Signature("list of integer", total=frozenset({SIZE}), is_size=True),
        "relationships": Signature("list of relationship", path, 1, total=path),
        "reverse": Signature("first", frozenset({"list", "string"}), 1),
        "size": Signature("integer", sized, 1, total=lists, is_size=True),
        "split": Signature("list of string"),
        "startnode": Signature("node", relationship, 1),
        "stdev": Signature("float", exact=1),
        "stdevp": Signature("float", exact=1),
        "sum": Signature(ANY, exact=1),
        "avg": Signature(ANY, exact=1),
        "tail": Signature("first", lists, 1, total=lists),
        "toboolean": Signature("boolean", exact=1),
        "tofloat": Signature("float", exact=1),
        "tointeger": Signature("integer", exact=1),
        "tostring": Signature("string", exact=1),
        "type": Signature("string", relationship, 1, total=relationship),
    }
    for name in ("format", "string.regexreplace"):
        found[name] = Signature("string")
    for name in ("ltrim", "rtrim", "trim", "tolower", "toupper", "replace", "substring"):
        found[name] = Signature("string")
    for name in ("ceil", "e", "exp", "floor", "log", "log10", "pi", "rand", "round", "sqrt"):
        found[name] = Signature("float")
    for name in ("date", "datetime", "localdatetime", "localtime", "time"):
        found[name] = found[f"{name}.truncate"] = Signature("temporal")
    for name in ("datetime.fromepoch", "datetime.fromepochmillis"):
        found[name] = Signature("temporal")
    for name in ("duration", "duration.between", "duration.indays", "duration.inseconds"):
        found[name] = Signature("duration")
    found["point"] = Signature("point")
    return {name: found[older] for name, older in _ALIASES.items() if older in found} | found


def _arguments() -> dict[str, tuple[frozenset[str], ...]]:
    text, whole, lists = frozenset({"string"}), frozenset({"integer"}), frozenset({"list"})
    number = whole | {"float"}
    plain = number | text | {"boolean"}
    found = {
        "avg": (number | {"duration"},),
        "format": (frozenset({"duration", "temporal"}), text),
        "isempty": (text | lists | {"map", "node", "relationship"},),
        "left": (text, whole),
        "percentilecont": (number, number),
        "percentiledisc": (number, number),
        "cardinality": (lists | {"map", "path"},),
        "range": (whole, whole, whole),
        "replace": (text, text, text),
        "right": (text, whole),
        "point": (frozenset({"map", "node", "relationship"}),),
        "round": (number, number, text),
        "split": (text, text | lists),
        "substring": (text, whole, whole),
        **dict.fromkeys(("btrim", "ltrim", "rtrim"), (text, text)),
        "string.regexreplace": (text, text, text),
        **dict.fromkeys(("coll.flatten", "coll.insert", "coll.remove"), (lists, whole)),
        "string.indexof": (text, text),
        "string.join": (lists, text),
        "uuid": (text | whole, whole),
        "sum": (number | {"duration"},),
        "timestamp": (frozenset({"duration", "temporal"}),),
        "toboolean": (text | whole | {"boolean"},),
        "tofloat": (text | number,),
        "tointeger": (plain | lists,),
        "tostring": (plain | {"duration", "point", "temporal"},),
    }
    for names, kinds in (
        ("char_length character_length lower normalize tolower toupper", text),
        ("trim upper", text),
        ("abs acos asin atan ceil cos cot degrees exp floor haversin isnan log log10", number),
        ("radians sign sin sqrt stdev stdevp tan cosh coth ln sinh tanh", number),
        ("tobooleanlist tofloatlist tointegerlist tostringlist @tostringlist", lists),
        ("coll.distinct coll.indexof coll.max coll.min coll.sort", lists),
        ("@entries", frozenset({"map"})),
    ):
        found |= dict.fromkeys(names.split(), (kinds,))
    found["atan2"] = found["datetime.fromepoch"] = (number, number)
    found["datetime.fromepochmillis"] = (number,)
    for name in ("date", "datetime", "localdatetime", "localtime", "time"):
        found[f"{name}.truncate"] = (text, frozenset({"temporal", "map"}), frozenset({"map"}))
    return found | {name: found[older] for name, older in _ALIASES.items() if older in found}


_UNKNOWN: Final = Signature()
_SIGNATURES: Final = _signatures()
for _name, _families in _arguments().items():
    _SIGNATURES[_name] = replace(_SIGNATURES.get(_name, _UNKNOWN), arguments=_families)


def signature_of(name: str) -> Signature:
    """The signature of the function or aggregate with this name in lower case."""
    return _SIGNATURES.get(name, _UNKNOWN)
