"""Statements about the database and its change log, which the leader carries out.

::

    ALTER DATABASE neo4j SET OPTION txLogEnrichment 'OFF' | 'DIFF' | 'FULL'       as in Neo4j
    ALTER DATABASE neo4j REMOVE OPTION txLogEnrichment
    ALTER DATABASE neo4j SET DEFAULT LANGUAGE CYPHER 5 | 25

    CALL rayft.follow.begin($source, $replace)     what ``memgraph_ha follow`` sends
    CALL rayft.follow.apply($from, $records)
    CALL rayft.follow.end()
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from rayft.bolt import status as codes
from rayft.graph.errors import GraphError
from rayft.graph.storage.changes.change_log import MODES

__all__ = ["follow_verb", "is_about_changes", "parse_change_statement"]

_BEGINS = re.compile(rb"\s*(?:ALTER\s+DATABASE\b|CALL\s+rayft\.follow\.)", re.IGNORECASE)
_NAME = r"(?P<name>`[^`]+`|\$?[\w.-]+)"
_ALTER = re.compile(
    rf"""\s*ALTER\s+DATABASE\s+{_NAME}(?P<if_exists>\s+IF\s+EXISTS)?\s+
         (?:SET\s+OPTION\s+`?txLogEnrichment`?\s+(?P<mode>'\w+'|"\w+"|\$\w+)
           |REMOVE\s+OPTION\s+`?txLogEnrichment`?
           |SET\s+DEFAULT\s+LANGUAGE\s+CYPHER\s+(?P<version>\d+))
         (?:\s+(?:WAIT(?:\s+\d+(?:\s+SEC(?:OND)?S?)?)?|NOWAIT))?\s*+;?\s*+""",
    re.IGNORECASE | re.VERBOSE,
)
_CALL = re.compile(
    r"\s*CALL\s+rayft\.follow\.(begin|apply|end)\s*\(\s*((?:\$\w+\s*+,?\s*+)*)\)\s*+;?\s*+",
    re.IGNORECASE,
)
_NEEDED: Mapping[str, tuple[tuple[str, type], ...]] = {
    "begin": (("source", str), ("replace", bool)),
    "apply": (("from", str), ("records", list)),
    "end": (),
}


def is_about_changes(query: bytes) -> bool:
    return _BEGINS.match(query) is not None


def follow_verb(text: str) -> str:
    """``begin``, ``apply`` or ``end`` of ``CALL rayft.follow.``; empty for other statements."""
    call = _CALL.fullmatch(text)
    return call[1].lower() if call is not None else ""


def parse_change_statement(text: str, values: Mapping[str, Any], branch: int) -> dict[str, Any]:
    """The parameters of the request that it means; none if there is nothing to do.

    They are for ``state_machine/change_stream.py``, or, with a version, ``engine_changes.py``.
    ``branch``: a random number below 2**32. Raises ``GraphError``.
    """
    call = _CALL.fullmatch(text)
    if call is not None:
        return _called(call[1].lower(), re.findall(r"\$(\w+)", call[2]), values, branch)
    match = _ALTER.fullmatch(text)
    if match is None:
        raise _wrong(
            "Of databases, the default language and the option txLogEnrichment can be changed: "
            "ALTER DATABASE neo4j SET DEFAULT LANGUAGE CYPHER 25, ALTER DATABASE neo4j SET OPTION "
            "txLogEnrichment 'FULL'",
            codes.STATEMENT_SYNTAX_ERROR,
        )
    if match["version"] not in (None, "5", "25"):
        raise _wrong(
            f"Invalid Cypher version '{match['version']}': write CYPHER 5 or CYPHER 25",
            codes.STATEMENT_SYNTAX_ERROR,
        )
    name = _value(match["name"].strip("`"), values)
    if str(name).lower() == "system":
        raise _wrong(
            "The database 'system' has no settings of its own: alter 'neo4j'",
            "Neo.ClientError.Statement.UnsupportedAdministrationCommand",
        )
    if str(name).lower() not in ("neo4j", "memgraph"):
        if match["if_exists"]:
            return {}
        raise _wrong(f"There is no database '{name}' here", codes.DATABASE_NOT_FOUND)
    if match["version"]:
        return {"version": int(match["version"])}
    mode = str(_value(match["mode"], values)).upper() if match["mode"] else "OFF"
    if mode not in MODES:
        raise _wrong(f"txLogEnrichment is one of {', '.join(MODES)}, not '{mode}'")
    return {"mode": mode, "branch": branch}


def _called(verb: str, names: list[str], values: Mapping[str, Any], branch: int) -> dict[str, Any]:
    needed = _NEEDED[verb]
    given = [values.get(name) for name in names]
    if len(given) != len(needed) or not all(
        type(value) is kind for value, (_, kind) in zip(given, needed, strict=True)
    ):
        wanted = ", ".join(f"{name} :: {kind.__name__}" for name, kind in needed)
        raise _wrong(f"rayft.follow.{verb} takes ({wanted}), as parameters")
    found: dict[str, Any] = {name: value for (name, _), value in zip(needed, given, strict=True)}
    if verb == "begin":
        found["mode"] = "OFF"  # until it has the copy, and with it the other one's
    elif verb == "end":
        found["source"] = ""
    return {**found, "branch": branch}


def _value(text: str, values: Mapping[str, Any]) -> Any:
    if text[0] != "$":
        return text.strip("'\"")
    if text[1:] not in values:
        raise _wrong(
            f"Expected parameter(s): {text[1:]}", "Neo.ClientError.Statement.ParameterMissing"
        )
    return values[text[1:]]


def _wrong(what: str, code: str = codes.STATEMENT_ARGUMENT_ERROR) -> GraphError:
    return GraphError(f"{what}. Nothing was changed.", code=code)
