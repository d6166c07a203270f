"""The static types of a function's arguments and result, derived from its declared signature.

The analysis type-checks calls against a ``Signature``. The planner derives from it the type of a
call, and whether the call can fail.

A *kind* is a static type in the engine's spelling, such as ``"list of integer"``, and its *family*
leaves out the element type: ``"list"``. A call is *total* if it cannot fail.
``Declaration.signature`` does the derivation: ``labels(input :: NODE) :: LIST<STRING>`` takes the
family ``"node"``, and gives the kind ``"list of string"``.
"""

import re
from collections.abc import Mapping, Sequence
from functools import reduce
from typing import Final, Literal

from msgspec import Struct

from rayft.graph.cypher.functions.descriptions import Description
from rayft.graph.cypher.syntax.kinds import ANY, NULL, common, element, family, list_of

# The families that a value may have, or None for all. A family is a kind without its element kind.
Families = frozenset[str] | None

# The union of the temporal types other than DURATION, for use in signatures.
INSTANT: Final = "DATE | LOCAL TIME | ZONED TIME | LOCAL DATETIME | ZONED DATETIME"
# The kind of each type that a signature may name, apart from lists.
_KINDS: Final = {
    **dict.fromkeys(("ANY", "NULL", "UUID", "VECTOR"), ANY),
    **dict.fromkeys(INSTANT.split(" | "), "temporal"),
    **{name: name.lower() for name in ("BOOLEAN", "DURATION", "FLOAT", "INTEGER", "STRING")},
    **{name: name.lower() for name in ("MAP", "NODE", "PATH", "POINT", "RELATIONSHIP")},
}


class TypeRules(Struct, frozen=True):
    """The rules about a function's types that the text of its signature cannot express.

    Attributes:
        result: how the result's kind follows from the arguments: it is that of the ``first``
            argument, of its ``element``, a ``list of first``, or what all have in ``common``.
        accepts: maps an argument's name to the type that is checked in place of the declared one.
        total: a call cannot fail if all its arguments have one of these families. With ``any``, no
            call can fail.
        is_size: the integers in the result of a total call have the kind ``SIZE``.
        is_accessor: the function reads a part of its only argument. As for an operator, the
            argument's family alone decides whether a call is a type error.
    """

    result: Literal["first", "element", "list of first", "common"] | None = None
    accepts: Mapping[str, str] = {}
    total: tuple[str, ...] = ()
    is_size: bool = False
    is_accessor: bool = False


class Signature(Struct, frozen=True):
    """A function's static types. By default it takes and returns anything, and can fail.

    Attributes:
        result: a kind, or one of the rules of ``TypeRules.result``.
        first: the families that the argument of an accessor may have.
        arguments: the families that each argument of another function may have. A Float parameter
            in an Integer's position passes this check, and is truncated at run time.
        elements: the families that the elements of each argument may have, if it must be a list.
        total, is_size: as in ``TypeRules``.
    """

    result: str = ANY
    first: Families = None
    arguments: tuple[Families, ...] = ()
    elements: tuple[Families, ...] = ()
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
        if ANY in self.total:
            return True
        # A call with three arguments is ``range`` with a step, which fails if the step is 0.
        return 0 < len(kinds) <= 2 and self.total.issuperset(map(family, kinds))


class Declaration(Struct, frozen=True):
    """One name of a built-in function, aggregate or special form, as its family declares it.

    ``extra_args`` is the number of arguments that may follow those of the signature, or None for
    any number.
    """

    description: Description
    rules: TypeRules
    extra_args: int | None

    def arity(self) -> tuple[int, int | None]:
        """The least and the greatest number of arguments. None means no limit."""
        defaults = [default for _, _, default in self.description.arguments()]
        most = None if self.extra_args is None else len(defaults) + self.extra_args
        return defaults.count(None), most

    def signature(self) -> Signature:
        """Derive the static types. Raises ``KeyError`` if the signature names an unknown type."""
        rules = self.rules
        types = [rules.accepts.get(each, text) for each, text, _ in self.description.arguments()]
        arguments = tuple(map(_families, types))
        return Signature(
            result=rules.result or _kind(self.description.result),
            first=arguments[0] if rules.is_accessor and arguments else None,
            arguments=() if rules.is_accessor else arguments,
            elements=tuple(map(_element_families, types)),
            total=frozenset(rules.total),
            is_size=rules.is_size,
        )


def _alternatives(type_text: str) -> list[str]:
    """Split a union type at each bar that is not inside the brackets of a list."""
    return re.split(r" \| (?![^<]*>)", type_text)


def _kind(type_text: str) -> str:
    """The most specific kind that includes all values of a type."""
    kinds = [
        list_of(_kind(each[len("LIST<") : -1])) if each.startswith("LIST<") else _KINDS[each]
        for each in _alternatives(type_text)
    ]
    return reduce(common, kinds)


def _families(type_text: str) -> Families:
    """The families that an argument of a type may have. An Integer may stand for a Float."""
    families = frozenset(family(_kind(each)) for each in _alternatives(type_text))
    if ANY in families:
        return None
    return families | {"integer"} if "float" in families else families


def _element_families(type_text: str) -> Families:
    is_list = type_text.startswith("LIST<") and len(_alternatives(type_text)) == 1
    return _families(type_text[len("LIST<") : -1]) if is_list else None
