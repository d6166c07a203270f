"""Parses function calls, including those with special argument syntax, such as ``trim``.

``parser`` is the cursor over the tokens (``parser/base.py``). ``at`` is the index of the next
token, and ``kinds[at]`` its kind. ``accept`` consumes a token if it matches, and ``expect`` insists
on it. ``climb(1)`` parses a whole nested expression. ``deeper`` adds to the nesting depth, which is
limited, and the caller subtracts the same amount when it is done.
"""

from typing import TYPE_CHECKING, Final

from rayft.graph.cypher.parser.clauses.load import CSV_FUNCTION_COLUMNS, csv_function_value
from rayft.graph.cypher.parser.dialect import memgraph_call
from rayft.graph.cypher.parser.expressions.comprehensions import (
    all_reduce,
    rewritten_aggregate,
)
from rayft.graph.cypher.parser.expressions.operators import NORMAL_FORMS
from rayft.graph.cypher.parser.lexer import (
    NAMES,
)
from rayft.graph.cypher.parser.types import accept_not_null, read_coordinates
from rayft.graph.cypher.syntax import (
    CountStar,
    Expression,
    FunctionCall,
    IsNull,
    Literal,
    Property,
)
from rayft.graph.cypher.syntax.replacements import CAST
from rayft.graph.values.number_vectors import DISTANCES, NORMS

if TYPE_CHECKING:
    from rayft.graph.cypher.parser.expressions.operands import ExpressionParser


# Maps the side keyword of ``trim(LEADING FROM s)`` to the function that trims that side.
_SIDES: Final = {"BOTH": "trim", "LEADING": "ltrim", "TRAILING": "rtrim"}
# Tokens that can follow BOTH, LEADING or TRAILING. Before any other, the word is a variable.
_AFTER_SIDE: Final = NAMES | {"CASE", "FLOAT", "INTEGER", "NULL", "PARAMETER", "STRING"}
# The keywords that each function accepts as its last argument, as in ``normalize(s, NFC)``.
_LAST_WORDS: Final = {
    "normalize": NORMAL_FORMS,
    "vector_distance": DISTANCES,
    "vector_norm": NORMS,
}
# Functions that accept more types under ``CYPHER 25``: see ``functions/hidden.py``.
_WIDER_IN_CYPHER_25: Final = frozenset({"tostring", "tostringlist", "tostringornull"})


def read_call(parser: ExpressionParser) -> Expression:
    """Parse ``name(arguments)``. Some calls are rewritten to other expressions or functions."""
    position = parser.starts[parser.at]
    parts = parser.list_of(lambda: parser.any_name("a function name"), ".")
    name = ".".join(parts).lower()
    parser.expect("(")
    # A user-defined function never gets the special syntax of a built-in with the same name.
    builtin_name = "" if name in parser.own_functions else name
    if builtin_name == "trim" and parser.kinds[parser.at] != ")":
        return _trim(parser, position)
    if builtin_name == "allreduce":
        return all_reduce(parser, position)
    if builtin_name == "property_exists":
        return _property_exists(parser, position)
    distinct = parser.distinct()
    if not distinct and parser.kinds[parser.at] == "ALL" and parser.begins_operand(parser.at + 1):
        # Skip the ALL of ``count(ALL x)``, but not the quantifier in
        # ``count(all(x IN list WHERE ...))``.
        parser.at += parser.kinds[parser.at + 1] != "("
    arguments: list[Expression] = []
    if not parser.accept(")"):
        arguments.append(parser.climb(1))
        while parser.accept(","):
            arguments.append(_last_word(parser, builtin_name) or parser.climb(1))
        if not parser.accept(")"):
            if builtin_name == "cast":
                parser.error(f"There is no CAST: {CAST}")
            parser.fail("','", "')'")
    wider = parser.cypher_version == "25" and builtin_name in _WIDER_IN_CYPHER_25
    name = "@" + name if wider else parser.own_functions.get(name, name)
    if builtin_name == "uuid" and not arguments:
        name = "uuid.random"
    if builtin_name in CSV_FUNCTION_COLUMNS and not arguments:
        return csv_function_value(parser, name, position)
    rewritten = rewritten_aggregate(builtin_name, arguments, distinct)
    call = FunctionCall(name, tuple(arguments), distinct, position=position)
    return rewritten or (memgraph_call(call) if parser.memgraph else call)


def read_count(parser: ExpressionParser) -> Expression:
    """Parse ``count(*)``, or else an ordinary call of ``count``."""
    at = parser.at
    if parser.kinds[at + 2] != "*":
        return read_call(parser)
    parser.at += 3
    parser.expect(")")
    return CountStar(position=parser.starts[at])


def _last_word(parser: ExpressionParser, function: str) -> Expression | None:
    """Parse an optional keyword as a call's last argument, as in ``normalize(s, NFC)``."""
    at = parser.at
    if function == "vector":
        name = read_coordinates(parser)
        if name is not None:
            accept_not_null(parser)
        if name is None or parser.kinds[parser.at] != ")":
            parser.at = at
            return None
        return Literal(name, position=parser.starts[at])
    words = _LAST_WORDS.get(function, ())
    if parser.kinds[at + 1] != ")" or parser.kinds[at] != "NAME":
        return None
    word = parser.values[at].upper()
    if word not in words:
        return None
    parser.at = at + 1
    return Literal(word, position=parser.starts[at])


def _trim(parser: ExpressionParser, position: int) -> Expression:
    """Parse what follows ``trim(``: ``[[LEADING|TRAILING|BOTH] [character] FROM] string)``."""
    side = ""
    if parser.kinds[parser.at + 1] in _AFTER_SIDE:
        side = next((side for side in _SIDES if parser.accept_word(side)), "")
    character: Expression | None = None
    if parser.accept_any("FROM"):
        subject = parser.climb(1)
    else:
        subject = parser.climb(1)
        if parser.accept_any("FROM"):
            character = subject
            subject = parser.climb(1)
        elif side:
            parser.fail("FROM")
    if not parser.accept(")"):
        parser.fail("')'") if character or side else parser.fail("FROM", "')'")
    if character is None:
        return FunctionCall(_SIDES[side or "BOTH"], (subject,), position=position)
    which = Literal(side or "BOTH", position=position)
    return FunctionCall("trim", (subject, character, which), position=position)


def _property_exists(parser: ExpressionParser, position: int) -> Expression:
    """Parse ``PROPERTY_EXISTS(n, key)``, whose second argument is a name."""
    parser.deeper()
    subject = parser.climb(1)
    parser.expect(",")
    key = parser.any_name("a property key")
    parser.expect(")")
    parser.depth -= 1
    return IsNull(Property(subject, key, position=position), True, position=position)
