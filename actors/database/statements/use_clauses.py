"""Finds the ``USE name`` clauses of a statement, from which a gateway chooses its database.

A transaction has one database, so the gateway must know it before the statement leaves. It then
sends the statement with blanks in place of these clauses, which keeps all positions in error
messages right. The engine knows no names of databases, and refuses a clause that is left.

Only tokens are read. ``classification.use_clauses`` remembers what was found.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from rayft.graph.cypher.parser.lexer import ANY_NAMES, NAMES, Tokens, tokenize
from rayft.graph.errors import CypherError

__all__ = ["UseClauses", "find_use_clauses", "without_use"]

# A text in lower case that lacks this has no USE clause.
_MAY_USE: Final = re.compile(r"use(?<!\wuse)[\s`/\ufeff]|\\u")
_NOT_A_LINE_END: Final = re.compile(r"[^\r\n]")
# What stands before the beginning of a query inside a statement.
_BEFORE_QUERY: Final = frozenset({"{", "THEN", "ELSE"})
_PREFIXES: Final = frozenset({"CYPHER", "EXPLAIN", "PROFILE", ";"})
_QUERY_WORDS: Final = frozenset(
    {"CALL", "CREATE", "MATCH", "MERGE", "OPTIONAL", "RETURN", "UNWIND", "USE", "WHEN", "WITH"}
)


@dataclass(frozen=True, slots=True)
class UseClauses:
    """What the USE clauses of one statement say."""

    text: str  # the statement with blanks in their place
    names: tuple[str, ...]  # in lower case, each once
    partial: bool  # a part of the statement has no such clause, and uses the session's database


def find_use_clauses(text: str) -> UseClauses | None:
    """Return the USE clauses of a statement; None if it has none, or cannot be read."""
    return _find(text) if _MAY_USE.search(text.lower()) else None


def without_use(text: str) -> str:
    """Return a statement with blanks in place of its USE clauses."""
    found = find_use_clauses(text)
    return text if found is None else found.text


def _find(text: str) -> UseClauses | None:
    try:
        tokens = tokenize(text)
    except CypherError:
        return None
    text, done, partial = tokens.text, 0, False
    pieces: list[str] = []
    names: dict[str, None] = {}
    for at, outermost in _beginnings(tokens):
        end = _end_of_clause(tokens, at)
        if not end:
            partial = partial or outermost
            continue
        names["".join(tokens.values[at + 1 : end]).lower()] = None
        start, stop = tokens.starts[at], tokens.ends[end - 1]
        pieces += text[done:start], _NOT_A_LINE_END.sub(" ", text[start:stop])
        done = stop
    return UseClauses("".join(pieces) + text[done:], tuple(names), partial) if names else None


def _beginnings(tokens: Tokens) -> Iterator[tuple[int, bool]]:
    """Yield each token at which a query may begin, and whether that query is an outermost one.

    A query inside another one has the database of that one unless it names its own.
    """
    kinds, first, depth = tokens.kinds, _after_options(tokens), 0
    outermost = 0  # the braces that enclose whole parts of the statement, as in { ... } UNION
    begins = True
    for at in range(first, len(kinds) - 2):
        kind, before = kinds[at], kinds[at - 1] if at > first else ""
        if begins and kind in ("ALL", "DISTINCT"):
            continue
        if begins and kind == "{" and depth == outermost:
            depth = outermost = depth + 1
            continue
        if begins or before in _BEFORE_QUERY:
            yield at, begins and depth == outermost
        depth += (kind == "{") - (kind == "}")
        outermost = min(outermost, depth)
        begins = before not in (".", ":", "AS") and _joins_queries(tokens, at)


def _joins_queries(tokens: Tokens, at: int) -> bool:
    """Whether a token is the keyword UNION or NEXT, and not a name of that spelling."""
    following = tokens.kinds[at + 1]
    if tokens.kinds[at] == "UNION":
        return following == "{" or following in ANY_NAMES
    is_next = tokens.kinds[at] == "NAME" and tokens.values[at].upper() == "NEXT"
    before = tokens.kinds[at - 1] if at else ""
    is_variable = before in ("WITH", "RETURN", "BY", "DISTINCT", "DELETE", "(", "[", ",", "=")
    return is_next and not is_variable and following in _QUERY_WORDS


def _after_options(tokens: Tokens) -> int:
    """The first token behind CYPHER, its version and options, EXPLAIN and PROFILE."""
    at, values = 0, tokens.values
    while True:
        if values[at].upper() in _PREFIXES or values[at][:1].isdigit():
            at += 1
        elif at and tokens.kinds[at + 1] == "=" and tokens.kinds[at + 2] != "EOF":
            at += 3
        else:
            return at


def _end_of_clause(tokens: Tokens, at: int) -> int:
    """The token behind ``USE name`` if that stands at ``at``, and otherwise 0."""
    kinds = tokens.kinds
    if kinds[at] != "USE" or kinds[at + 1] not in NAMES:
        return 0
    end = at + 2
    while kinds[end] == "." and kinds[end + 1] in ANY_NAMES:
        end += 2
    is_memgraphs = tokens.text[tokens.starts[at + 1] : tokens.ends[end - 1]].upper() == "DATABASE"
    return end if not is_memgraphs and (kinds[end] == "{" or kinds[end] in ANY_NAMES) else 0
