"""Statements of Memgraph's, and some of Neo4j's, that are no queries of the graph, and what is true
of them here.

Those that ask for what always holds are answered. Others are refused in words that say what to use
instead, rather than as mistakes in Cypher.
"""

from __future__ import annotations

import re

from rayft.actors.statements.selection import Table
from rayft.bolt import status as codes
from rayft.graph.errors import GraphError

__all__ = ["answer_memgraph", "is_memgraphs"]

_BUILD = r"SHOW\s+BUILD\s+INFO"
# Statement -> its columns. There is nothing to do, and nothing to show but ``_ROWS``.
_ANSWERED: dict[str, list[str]] = {
    r"STORAGE\s+MODE\s+IN_MEMORY_TRANSACTIONAL": [],
    # The planner's counts are always new.
    r"ANALYZE\s+GRAPH\b.*": [
        *("label", "property", "num estimation nodes", "num groups", "avg group size")
    ],
    r"FREE\s+MEMORY": [],
    # Every write is on the disks of a majority; snapshots are taken as the log grows.
    r"CREATE\s+SNAPSHOT": [],
    # It is always snapshot isolation, or better.
    r"SET\s+(?:GLOBAL|SESSION|NEXT)\s+TRANSACTION\s+ISOLATION\s+LEVEL"
    r"\s+(?:SNAPSHOT\s+ISOLATION|READ\s+(?:UN)?COMMITTED)": [],
    r"USE\s+DATABASE\s+(?:memgraph|neo4j)": [],
    r"SHOW\s+STREAMS": [
        *("name", "type", "batch_interval", "batch_size", "transformation_name", "owner"),
        "is running",
    ],
    r"SHOW\s+ENUMS": ["Enum Name", "Enum Values"],
    _BUILD: ["build info", "value"],
}
_ROWS = {_BUILD: [["build_type", "Release"]]}
# Neo4j's
_DATABASES = (
    r"(?:CREATE(?:\s+OR\s+REPLACE)?|DROP|START|STOP)\s+(?:COMPOSITE\s+)?(?:DATABASE|ALIAS)"
    r"|ALTER\s+ALIAS"
)
_GRAPH_TYPES = r"(?:ALTER|SHOW)\s+CURRENT\s+GRAPH\s+TYPE"
_UNSUPPORTED = "Neo.ClientError.Statement.UnsupportedAdministrationCommand"
# Beginning -> why not, and what to do.
_REFUSED = {
    r"STORAGE\s+MODE": "The storage mode is IN_MEMORY_TRANSACTIONAL and cannot be changed: every "
    "write is on the disks of a majority before it is acknowledged.",
    r"(?:UN)?LOCK\s+DATA\s+DIRECTORY|DATA\s+DIRECTORY|RECOVER\s+SNAPSHOT|SHOW\s+(?:NEXT\s+)?"
    r"SNAPSHOTS?": "Data directories are not copied while servers run. Write a backup with "
    "memgraph_ha backup FILE, and read it with memgraph_ha restore FILE.",
    r"(?:CREATE|DROP)\s+TRIGGER": "There are no triggers. A program can follow each change with "
    "db.cdc.query, or in Python with db.changes().",
    r"(?:CREATE\s+(?:KAFKA|PULSAR|FILE)|DROP|START|STOP|CHECK|ALTER\s+KAFKA)\s+STREAM|"
    r"(?:START|STOP)\s+ALL\s+STREAMS": "There are no streams. A program that reads the messages "
    "can write them with UNWIND $rows AS row CREATE ...",
    r"(?:CREATE|ALTER|DROP)\s+ENUM": "There are no enums. Store the value as a string; a "
    "constraint on its type can be made with REQUIRE n.status IS :: STRING.",
    _DATABASES: "There is one database, called 'neo4j' or 'memgraph'. Start another cluster for "
    "another graph.",
    _GRAPH_TYPES: "There are no graph types. CREATE CONSTRAINT can ask for properties, for their "
    "types, and for keys.",
    r"DROP\s+GRAPH": "Delete the graph with MATCH (n) CALL (n) { DETACH DELETE n } "
    "IN TRANSACTIONS.",
    r"(?:SET|SHOW)\s+DATABASE\s+SETTINGS?": "Settings are flags of memgraph_ha, and SHOW SETTINGS "
    "shows them.",
    r"CREATE\s+GLOBAL\s+EDGE\s+INDEX": "Indexes on relationships have a type: write CREATE EDGE "
    "INDEX ON :TYPE(property).",
    r"(?:SET|DELETE|SHOW)\s+DESCRIPTIONS?": "There are no descriptions of labels and properties. "
    "They can be nodes of their own.",
    r"(?:ENABLE|DISABLE|STOP)\s+TTL": "Nothing expires by itself. A program that runs now and "
    "then can delete what is old.",
    r"SHOW\s+(?:LICENSE|METRICS)\s+INFO": "There are no licences, and the address /metrics of each "
    "server has its measurements.",
    r"SHOW\s+ACTIVE\s+USERS\s+INFO": "SHOW TRANSACTIONS shows which clients are at work.",
    r"SET\s+(?:GLOBAL|SESSION|NEXT)\s+TRANSACTION": (
        "A transaction chooses its isolation level by its metadata, rayft.isolation: 'snapshot' or "
        "'serializable'. The flag --isolation_level sets the default."
    ),
    r"SET\s+SESSION\s+TRACE": "Write PROFILE before a query to see what it does.",
}
_BEGINS = re.compile(
    rf"\s*(?:{'|'.join([*_ANSWERED, *_REFUSED])})\b".encode(), re.IGNORECASE | re.DOTALL
)


def is_memgraphs(query: bytes) -> bool:
    """Whether it begins as one of these statements."""
    return _BEGINS.match(query) is not None


def answer_memgraph(query: bytes) -> Table | None:
    """None if it is no such statement. Raises ``GraphError``."""
    if not is_memgraphs(query):
        return None
    text = query.decode("utf-8", "replace").strip().rstrip(";").rstrip()
    for pattern, columns in _ANSWERED.items():
        if re.fullmatch(pattern, text, re.IGNORECASE | re.DOTALL):
            return list(columns), _ROWS.get(pattern, [])
    for pattern, instead in _REFUSED.items():
        if re.match(rf"(?:{pattern})\b", text, re.IGNORECASE):
            neo4js = pattern in (_DATABASES, _GRAPH_TYPES)
            code = _UNSUPPORTED if neo4js else codes.STATEMENT_ARGUMENT_ERROR
            raise GraphError(f"{instead} Nothing was changed.", code=code)
    return None
