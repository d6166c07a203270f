"""What may come next in a statement: names from the real schema, functions, keywords, parameters.

The character before the word decides: ``:`` wants a label or type, ``.`` a property, ``$`` a
parameter, ``CALL`` a procedure.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from rayft.graph.cypher.literals import cypher_name

__all__ = ["Schema", "read_schema", "suggestions"]

_KEYWORDS: Final = """
    MATCH OPTIONAL WHERE RETURN WITH UNWIND CREATE MERGE SET REMOVE DELETE DETACH CALL YIELD UNION
    ORDER BY SKIP LIMIT DISTINCT AS AND OR NOT XOR IN IS NULL STARTS ENDS CONTAINS CASE WHEN THEN
    ELSE END EXISTS COUNT COLLECT FOREACH ON LOAD CSV FROM HEADERS EXPLAIN PROFILE SHOW INDEXES
    CONSTRAINTS FUNCTIONS PROCEDURES TRANSACTIONS SERVERS INDEX CONSTRAINT FOR REQUIRE UNIQUE DROP
    IF ASC DESC TRUE FALSE
    """.split()  # noqa: SIM905
_WORD: Final = re.compile(
    r"(?P<call>\bCALL\s+)?(?P<before>[:$|&!]\s*)?(?P<word>`[^`]*|[\w.]*)$", re.IGNORECASE
)
_INSIDE: Final = re.compile(r"""(?:[^'"]|'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")*""", re.DOTALL)


@dataclass(frozen=True, slots=True)
class Schema:
    """Names that exist in the database."""

    labels: Sequence[str] = ()
    types: Sequence[str] = ()
    keys: Sequence[str] = ()
    functions: Sequence[str] = ()
    procedures: Sequence[str] = ()


_QUERIES: Final[Mapping[str, str]] = {
    "labels": "CALL db.labels()",
    "types": "CALL db.relationshipTypes()",
    "keys": "CALL db.propertyKeys()",
    "functions": "SHOW FUNCTIONS YIELD name",
    "procedures": "SHOW PROCEDURES YIELD name",
}


def read_schema(driver: neo4j.Driver, database: str | None) -> Schema:
    """Read the names for completion from the database. Those that fail stay empty."""
    found: dict[str, Sequence[str]] = {}
    try:
        with driver.session(database=database, default_access_mode=neo4j.READ_ACCESS) as session:
            for name, query in _QUERIES.items():
                found[name] = [row[0] for row in session.run(query)]
    except (DriverError, Neo4jError):
        pass
    return Schema(**found)


def suggestions(
    text: str, schema: Schema, parameters: Iterable[str], commands: Iterable[str]
) -> tuple[int, list[str]]:
    """How many characters before the cursor are replaced, and by what.

    ``text`` is what stands before the cursor.
    """
    if text.startswith(":") and " " not in text:
        return len(text), [name for name in commands if name.startswith(text)]
    if _INSIDE.fullmatch(text) is None:
        return 0, []  # in a string
    match = _WORD.search(text)
    assert match is not None, "it matches nothing, too"
    before, word = (match["before"] or "").strip(), match["word"]
    if match["call"]:
        return len(word), _beginning(word, schema.procedures)
    if before == "$":
        return len(word), _beginning(word, sorted(parameters))
    if before in (":", "|", "&", "!"):
        # In brackets a type is wanted, elsewhere a label.
        in_brackets = text.rfind("[") > max(text.rfind("]"), text.rfind("("))
        return len(word), _names(word, schema.types if in_brackets else schema.labels)
    _, dot, key = word.rpartition(".")
    if dot:
        functions = _beginning(word, schema.functions)
        return (len(word), functions) if functions else (len(key), _names(key, schema.keys))
    if not word:
        return 0, []
    keywords = _beginning(word, _KEYWORDS)
    if word.islower():
        keywords = [keyword.lower() for keyword in keywords]
    return len(word), keywords + [f"{name}(" for name in _beginning(word, schema.functions)]


def _beginning(word: str, names: Iterable[str]) -> list[str]:
    return [name for name in names if name.lower().startswith(word.lower())]


def _names(word: str, names: Iterable[str]) -> list[str]:
    return [cypher_name(name) for name in sorted(_beginning(word.strip("`"), names))]
