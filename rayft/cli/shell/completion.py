"""Tab completion for the shell: labels, types, properties, functions, keywords and parameters.

The text before the word selects the candidates: labels or types after ``:``, properties after
``.``, parameters after ``$``, procedures after ``CALL``, databases and branches after ``:use``, and
branches after ``BRANCH``.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from rayft.actors.base.errors import RayftError
from rayft.graph.cypher.syntax.literals import cypher_name
from rayft.handle.database import Database

_KEYWORDS: Final = """
    MATCH OPTIONAL WHERE RETURN WITH UNWIND CREATE MERGE SET REMOVE DELETE DETACH CALL YIELD UNION
    ORDER BY SKIP LIMIT DISTINCT AS AND OR NOT XOR IN IS NULL STARTS ENDS CONTAINS CASE WHEN THEN
    ELSE END EXISTS COUNT COLLECT FOREACH ON LOAD CSV FROM HEADERS EXPLAIN PROFILE SHOW INDEXES
    CONSTRAINTS FUNCTIONS PROCEDURES TRANSACTIONS SERVERS INDEX CONSTRAINT FOR REQUIRE UNIQUE DROP
    IF ASC DESC TRUE FALSE USE DATABASE DATABASES BRANCH BRANCHES RESET INTO EXPIRES CONFLICTS
    PAST ERASE REVERT
    """.split()  # noqa: SIM905
_WORD: Final = re.compile(
    r"(?P<call>\bCALL\s+)?(?P<before>[:$|&!]\s*)?(?P<word>`[^`]*|[\w.]*)$", re.IGNORECASE
)
_USE: Final = re.compile(r"(?:^(?P<bare>:use)|\bUSE(?:\s+DATABASE)?)\s+(?P<word>[\w.@`-]*)$", re.I)
_BRANCH: Final = re.compile(
    r"\b(?:(?:MERGE|UPDATE|RESET|DROP)\s+BRANCH|BRANCH\s+(?:CONFLICTS|STATUS))\s+"
    r"(?P<word>[\w.@`-]*)$",
    re.I,
)
_INSIDE: Final = re.compile(r"""(?:[^'"]|'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*")*""", re.DOTALL)


@dataclass(frozen=True, slots=True)
class SchemaNames:
    """Names that exist in the database."""

    labels: Sequence[str] = ()
    types: Sequence[str] = ()
    keys: Sequence[str] = ()
    functions: Sequence[str] = ()
    procedures: Sequence[str] = ()
    databases: Sequence[str] = ()
    branches: Sequence[str] = ()  # their full names, such as neo4j@trial


_QUERIES: Final[Mapping[str, str]] = {
    "labels": "CALL db.labels()",
    "types": "CALL db.relationshipTypes()",
    "keys": "CALL db.propertyKeys()",
    "functions": "SHOW FUNCTIONS YIELD name",
    "procedures": "SHOW PROCEDURES YIELD name",
}
# These queries run in ``system``, so that they still work if the shell's current database is gone.
_SYSTEM_QUERIES: Final[Mapping[str, str]] = {
    "databases": "SHOW DATABASES YIELD name RETURN DISTINCT name",
    "branches": "SHOW BRANCHES YIELD name",
}


def read_schema(db: Database) -> SchemaNames:
    """Read the names for completion from the database. Those that fail stay empty."""
    found: dict[str, Sequence[str]] = {}
    for where, queries in ((db, _QUERIES), (db.use("system"), _SYSTEM_QUERIES)):
        with suppress(RayftError):
            for name, query in queries.items():
                found[name] = [row[0] for row in where.query(query, read=True)]
    return SchemaNames(**found)


def suggestions(
    text: str, schema: SchemaNames, parameters: Iterable[str], commands: Iterable[str]
) -> tuple[int, list[str]]:
    """Return the number of characters to replace before the cursor, and the completions.

    ``text`` is what stands before the cursor.
    """
    if text.startswith(":") and " " not in text:
        return len(text), [name for name in commands if name.startswith(text)]
    if _INSIDE.fullmatch(text) is None:
        return 0, []  # the cursor is inside a string literal
    if use := _USE.search(text):
        word, names = use["word"], [*schema.databases, *schema.branches]
        return len(word), sorted(_beginning(word, names)) if use["bare"] else _names(word, names)
    if branch := _BRANCH.search(text):
        return len(branch["word"]), _branches(branch["word"], schema.branches)
    match = _WORD.search(text)
    assert match is not None, "it matches nothing, too"
    before = (match["before"] or "").strip()
    word = match["word"]
    if match["call"]:
        return len(word), _beginning(word, schema.procedures)
    if before == "$":
        return len(word), _beginning(word, sorted(parameters))
    if before in (":", "|", "&", "!"):
        # Complete a relationship type inside square brackets, and a label elsewhere.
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


def _branches(word: str, names: Iterable[str]) -> list[str]:
    """Complete a branch name. ``word`` may begin either ``neo4j@trial`` or just ``trial``."""
    begun = word.strip("`").lower()
    found = (name for name in names if name.startswith(begun) or f"@{begun}" in name)
    return [cypher_name(name) for name in sorted(found)]


def _names(word: str, names: Iterable[str]) -> list[str]:
    return [cypher_name(name) for name in sorted(_beginning(word.strip("`"), names))]
