"""Replaces literals with parameters (*lifts* them), so that similar queries share a plan.

::

    MATCH (n:User {id: 5}) WHERE n.name = 'x' RETURN n.age + 1 LIMIT 10
    MATCH (n:User {id: $ 0}) WHERE n.name = $ 1 RETURN n.age + 1 LIMIT $ 2      5, 'x', 10
    //isi

It works on tokens, before any parsing, since it runs for every query and the parser only for new
ones. A literal becomes the parameter ``$ 0``, ``$ 1`` ...: a name with a space, which no client can
write in backquotes. The appended comment encodes the literals' types, so that texts with the same
cache key also have the same analysis. What is not lifted, and why:

* Anything in WITH, RETURN and ORDER BY. The text of an item names its column. Also, an expression
  in ORDER BY, or in WHERE after DISTINCT or an aggregation, refers to a column if it equals that
  column's expression.
* Bounds of variable-length relationships, quantifiers and path searches. The grammar requires
  numbers there, or the plan depends on them.
* Literals in DELETE, REMOVE and CALL, and those in SKIP and LIMIT other than a plain integer. The
  analysis refuses some literals there before the query runs.
* The 1 of LIMIT 1, which makes duplicate rows irrelevant.
* true, false and null. There are only three of them, and the plan depends on them.

The planner reads some of the lifted values. ``binder/literals.py`` finds those in the syntax tree.

A text with an interpolated string, ``s"..."``, is left alone. An invalid text stays invalid,
whether or not its literals are lifted. To report the error to a client, the caller parses the
original text.
"""

from typing import Any, Final

from rayft.graph.cypher.parser.lexer import (
    INTEGER_MAX,
    TEXT_CHARS_MAX,
    TOKEN_PATTERN,
    number_kind,
    number_value,
    unescape_string,
)
from rayft.graph.cypher.syntax.trees import AGGREGATES
from rayft.graph.supervision import counted_tokens

# For each clause keyword: whether the literals after it are replaced by parameters (lifted).
_LIFTS_AFTER: Final = {
    "CALL": False,
    "CREATE": True,
    "DELETE": False,
    "FOREACH": True,
    "INSERT": True,
    "LIMIT": False,
    "MATCH": True,
    "MERGE": True,
    "OFFSET": False,
    "ORDER": False,
    "REMOVE": False,
    "RETURN": False,
    "SET": True,
    "SKIP": False,
    "UNWIND": True,
    "WHERE": True,
    "WITH": False,
    "YIELD": False,
}
# These keywords begin a clause only if a parenthesis follows. Otherwise they are names.
_CLAUSES_BEFORE_PARENTHESIS: Final = frozenset({"FOREACH", "INSERT"})
# After DISTINCT or an aggregate in a WITH, an expression in its WHERE may have to equal a projected
# item. So the literals of that WHERE are not lifted.
_NARROWS: Final = frozenset(name.upper() for name in AGGREGATES) | {"DISTINCT"}
_TYPES: Final[dict[type, str]] = {float: "f", int: "i", str: "s"}
# After these tokens, any word is a name or a part of an operator.
_NAME_FOLLOWS: Final = frozenset({".", ":", "|", "&", "!", "AS", "IS", "STARTS", "ENDS"})
# An operand follows these tokens, so a clause keyword there names a variable.
_OPERAND_FOLLOWS: Final = frozenset(
    {",", "(", "[", "=", "+", "-", "*", "/", "%", "^", "<", ">", "<=", ">=", "<>", "!=", "=~", "+="}
    | {"||", "AND", "BY", "CONTAINS", "DELETE", "IN", "LIMIT", "OFFSET", "OR", "RETURN", "SET"}
    | {"SKIP", "UNWIND", "WHERE", "WITH", "XOR"}
)
# An operand usually follows these keywords. If in doubt, a literal stays in the text, which is
# always safe.
_OPERAND_MAY_FOLLOW: Final = frozenset({"CASE", "DISTINCT", "ELSE", "NOT", "THEN", "WHEN"})
# After these keywords, ``*`` means all variables, as in ``RETURN *``.
_STAR_FOLLOWS: Final = frozenset({"DISTINCT", "RETURN", "WITH", "YIELD"})
_PROJECTION_KEYWORDS: Final = frozenset({"LIMIT", "OFFSET", "ORDER", "SKIP"})
_ROW_COUNT_KEYWORDS: Final = frozenset({"OFFSET", "SKIP", "LIMIT"})
# A number after these tokens may bound a path, as in ``*1..3``, ``{1,3}`` or ``SHORTEST 2``.
_HOPS_FOLLOW: Final = frozenset(
    {"*", "..", "{", "{,", "ALLSHORTEST", "ANY", "BFS", "SHORTEST", "WSHORTEST"}
)
# Statements that keep their literals, as a map from their second word to their first. CREATE
# TRIGGER stores its query as written. In ALTER CURRENT GRAPH TYPE, numbers are parts of types.
# In DROP SOURCE, strings are names.
_VERBATIM: Final = {"TRIGGER": "CREATE", "CURRENT": "ALTER", "SOURCE": "DROP"}
# A comma after these tokens belongs to a quantifier: ``{,3}`` or ``{1,3}``. The category "bound"
# stands for a literal that follows an opening brace and was not lifted.
_BOUNDS: Final = frozenset({"{", "bound"})
_OPEN: Final = frozenset("([{")
_CLOSE: Final = frozenset(")]}")


def normalise(text: str) -> tuple[str, dict[str, Any]]:
    """Replace the literals of a text by parameters. Return the new text and their values by name.

    The new text is the key of the plan cache. With the literals as parameters, it means the same to
    ``parse`` and ``analyse`` as the original. A text that cannot be tokenized is returned
    unchanged.

    The loop reads each token once, and keeps this state:

    * ``lifts``: the current clause is one whose literals become parameters.
    * ``narrow``: the current projection has DISTINCT or an aggregate (see ``_NARROWS``).
    * ``is_in_call``: the current clause is CALL, so that a brace opens a subquery.
    * ``outer_floors``: the values of ``floor`` to restore when the open subqueries end.
    * ``pieces``: the new text so far. Each literal adds the text before it and its parameter.
    """
    if len(text) > TEXT_CHARS_MAX:
        return text, {}
    literals: dict[str, Any] = {}
    pieces: list[str] = []
    copied = copied_before = 0  # how far ``text`` is copied, now and before the last literal
    lifts = narrow = is_in_call = False
    depth = floor = 0  # the current bracket depth, and that of clauses (above 0 in CALL { })
    outer_floors: list[int] = []
    before = ""  # the previous token: a word in upper case, a symbol, or the token's category
    for match in counted_tokens(TOKEN_PATTERN.finditer(text), text):
        group = match.lastgroup
        if group == "word":
            before_word = before
            before = _classify_word(match["word"].upper(), before)
            if before in _VERBATIM and before_word == _VERBATIM[before]:
                return text, {}
            if depth == floor and _begins_clause(before_word, before, text, match.end()):
                is_in_call = before == "CALL"
                lifts = _LIFTS_AFTER[before] and not (narrow and before == "WHERE")
                # A projection continues through ORDER BY, SKIP and LIMIT. Other keywords end it.
                narrow = narrow and before in _PROJECTION_KEYWORDS
            elif before in _NARROWS and not lifts:
                narrow = True
        elif group == "symbol":
            symbol = match["symbol"]
            if symbol in _OPEN:
                if is_in_call and symbol == "{" and depth == floor:
                    # Treat the clauses inside CALL { } like top-level clauses.
                    outer_floors.append(floor)
                    floor = depth + 1
                    is_in_call = lifts = False
                depth += 1
            elif symbol in _CLOSE:
                if outer_floors and depth == floor:
                    floor = outer_floors.pop()
                    lifts = narrow = False
                depth -= 1
            elif symbol == ".." and before == "lifted":
                # The last literal was the lower bound of a range, so put it back into the text.
                del pieces[-2:]
                copied = copied_before
                literals.popitem()
            before = _classify_symbol(symbol, before)
        elif group == "number" or group == "string":
            written = match[group]
            if before == "S" and group == "string" and text[match.start(group) - 1] in "sS":
                return text, {}  # s"...": its braces hold expressions
            if lifts:
                value = _string(written) if group == "string" else _number(written, before)
            else:
                value = _row_count(written, before) if depth == floor else None
            if value is None:
                before = "bound" if before == "{" else group
                continue
            name = f" {len(literals)}"
            literals[name] = value
            end = match.end()
            pieces += (text[copied : end - len(written)], f"${name}")
            copied_before, copied = copied, end
            before = "lifted"
        elif group == "parameter" or group == "quoted":
            if text.startswith("$ ", match.start(group)):
                return text, {}
            before = group
        elif group == "end":
            break
        elif group == "bad":
            return text, {}
    return (_cache_key(pieces, text[copied:], literals) if literals else text), literals


def _cache_key(pieces: list[str], rest: str, literals: dict[str, Any]) -> str:
    """Join the new text, and append a comment that lists the types of the literals."""
    return "".join([*pieces, rest, "\n//", *[_TYPES[type(value)] for value in literals.values()]])


def _row_count(written: str, before: str) -> int | None:
    """Return a SKIP or LIMIT count that should become a parameter; else None."""
    if before not in _ROW_COUNT_KEYWORDS or (before, written) == ("LIMIT", "1"):
        return None
    return _integer(written)


def _classify_word(word: str, before: str) -> str:
    """Return the word, or "a variable" if it is a clause keyword in an operand's position."""
    if word in _LIFTS_AFTER and (
        before in _OPERAND_FOLLOWS or (before in _OPERAND_MAY_FOLLOW and _LIFTS_AFTER[word])
    ):
        return "a variable"
    return word


def _classify_symbol(symbol: str, before: str) -> str:
    """Classify a symbol as context for the next token, such as ``*`` or the comma of ``{1,3}``."""
    if symbol == "*" and before in _STAR_FOLLOWS:
        return "all variables"
    return "{," if symbol == "," and before in _BOUNDS else symbol


def _begins_clause(before: str, word: str, text: str, end: int) -> bool:
    """Whether the word that ends at ``end`` begins a part of a query rather than being a name."""
    if word not in _LIFTS_AFTER or before in _NAME_FOLLOWS:
        return False
    if word not in _CLAUSES_BEFORE_PARENTHESIS:
        return True
    following = TOKEN_PATTERN.match(text, end)
    return following is not None and following["symbol"] == "("


def _string(written: str) -> str | None:
    try:
        return unescape_string(written)
    except ValueError:
        return None


def _number(written: str, before: str) -> int | float | None:
    """Return the value of a number that should become a parameter; else None.

    Invalid numbers and the bounds of a path's length stay in the text. So does a float zero after a
    minus sign: ``-0.0`` is negative zero, whereas negating the parameter 0.0 gives 0.0.
    """
    if before in _HOPS_FOLLOW:
        return None
    if number_kind(written) == "FLOAT":
        value = number_value(written)
        return None if value == float("inf") or (before == "-" and not value) else value
    return _integer(written)


def _integer(written: str) -> int | None:
    if number_kind(written) != "INTEGER":
        return None
    value = number_value(written)
    assert isinstance(value, int)
    return value if value <= INTEGER_MAX else None
