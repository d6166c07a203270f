"""SHOW TRANSACTIONS and SHOW DATABASES among other clauses, as Cypher 25 allows.

    SHOW TRANSACTIONS YIELD username MATCH (u:User {name: username}) RETURN u.email

The gateway knows their rows, and a server the graph. So the gateway sends the rows along with the
query (``graph/cypher/syntax/server_tables.py``). A command that stands alone needs no server.
"""

from __future__ import annotations

import re
from itertools import pairwise

from rayft.graph.cypher.parser.lexer import tokenize
from rayft.graph.errors import CypherError

__all__ = ["tables_of"]

_MAYBE = re.compile(rb"show\s+(?:\w+\s+)?(?:transaction|database)")
_TABLES = {
    "TRANSACTION": "transactions",
    "TRANSACTIONS": "transactions",
    "DATABASE": "databases",
    "DATABASES": "databases",
}
_CLAUSES = frozenset(
    (
        *("CALL", "CREATE", "FILTER", "FINISH", "FOR", "FOREACH", "INSERT", "LET", "LOAD"),
        *("MATCH", "MERGE", "NEXT", "SHOW", "UNION", "UNWIND", "WITH"),
    )
)
# After these, such a word begins no clause.
_BEFORE_OTHERS = frozenset((".", "AS", "STARTS", "ENDS"))


def tables_of(query: bytes) -> set[str]:
    """Which of the two a query shows among other clauses. ``query``: its bare text."""
    if not _MAYBE.search(query.lower()):
        return set()
    try:
        tokens = tokenize(query.decode("utf-8", "replace"))
    except CypherError:
        return set()
    text = tokens.text
    words = [text[start:end].upper() for start, end in zip(tokens.starts, tokens.ends, strict=True)]
    if "TERMINATE" in words:  # only a gateway can do that
        return set()
    among_others = words[0] != "SHOW" or any(
        word in _CLAUSES and before not in _BEFORE_OTHERS for before, word in pairwise(words)
    )
    named = [word for word in words if word not in ("ALL", "DEFAULT", "HOME")]
    shown = {_TABLES[what] for show, what in pairwise(named) if show == "SHOW" and what in _TABLES}
    return shown if among_others else set()
