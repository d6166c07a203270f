"""Defines the operator's settings for queries: limits on time and memory, and allowed access.

The settings are passed as one value from the command line (``options.py``) to every server and
gateway.
"""

from dataclasses import dataclass
from typing import TYPE_CHECKING

from msgspec import structs

from rayft.actors.base import limits
from rayft.actors.base.cypher_dialects import MEMGRAPH, NEO4J
from rayft.actors.base.formats import appendable
from rayft.graph.neo4j_versions import NEO4J_VERSION

if TYPE_CHECKING:  # so that parsing the flags does not import the engine
    from rayft.actors.database.databases.directory import DatabaseRecord


# The consistency levels of reads (``gateway/session/options.py``).
READ_LEVELS = ("linearizable", "bookmark", "local")
# The isolation levels of explicit transactions.
SERIALIZABLE = "serializable"
ISOLATION_LEVELS = ("snapshot", SERIALIZABLE)
# The Neo4j editions that this database can report to client libraries.
EDITIONS = ("community", "enterprise")


@appendable
@dataclass(frozen=True, slots=True)
class QuerySettings:
    """The settings for queries, which should be the same on all servers."""

    # The maximum duration of a transaction. A client may ask for a shorter timeout.
    seconds_max: float = limits.QUERY_SECONDS_MAX
    # The memory that one statement may hold, apart from the rows being passed on.
    bytes_max: int = limits.QUERY_BYTES_MAX
    # Whether Python functions that users register may run in the servers.
    user_functions: bool = False
    # The directory from which LOAD CSV reads files. If empty, local files are refused.
    import_directory: str = ""
    # The maximum staleness of a read that a server answers without asking the leader; 0: no limit.
    staleness_seconds_max: float = limits.READ_STALENESS_SECONDS_MAX
    # The consistency level of read transactions that do not name one.
    read_level: str = READ_LEVELS[0]
    # The isolation level of explicit transactions that do not name one.
    isolation_level: str = ISOLATION_LEVELS[0]
    # A statement that takes at least this long is written to the query log.
    slow_seconds: float = 1.0
    # The limit on a server's resident memory (``memory_pool.py``); 0: its share of the machine.
    server_bytes_max: int = 0
    # The hosts (host:port) from which LOAD CSV may download, and the size limit of a download.
    import_hosts: tuple[str, ...] = ()
    download_bytes_max: int = 256 << 20
    # The edition that ``dbms.components()`` names. Nothing else depends on it.
    edition: str = EDITIONS[0]
    # The number of databases at which CREATE DATABASE is refused.
    databases_max: int = limits.DATABASES_MAX
    # The number of reader actors per server (``readers/``). With None, it depends on the server's
    # cores and load.
    readers: int | None = None
    # Whether databases without the option nestedProperties store maps and nested lists.
    nested_properties: bool = False
    # The Cypher dialect of databases that do not set the option dialect.
    dialect: str = NEO4J
    # The size limit of one statement's spill files. With 0, it fails at ``bytes_max`` instead.
    disk_bytes_max: int = limits.QUERY_DISK_BYTES_MAX
    # The version of Neo4j that clients are told. Nothing else depends on it.
    neo4j_version: str = NEO4J_VERSION

    def is_memgraph(self, dialect: str | None) -> bool:
        """Whether a database whose ``dialect`` option has this value uses Memgraph's dialect."""
        return (dialect or self.dialect) == MEMGRAPH

    def allows_nested(self, record: DatabaseRecord) -> bool:
        """Whether statements may store nested values in a database."""
        if record.nested_properties is not None:
            return record.nested_properties
        return self.nested_properties or self.is_memgraph(record.dialect)

    def in_force(self, record: DatabaseRecord) -> DatabaseRecord:
        """A copy of a record with server defaults in its unset options, for SHOW DATABASES."""
        dialect = MEMGRAPH if self.is_memgraph(record.dialect) else None
        return structs.replace(
            record, nested_properties=self.allows_nested(record), dialect=dialect
        )

    def seconds(self, timeout_ms: int) -> float:
        """A transaction's timeout: the client's ``timeout_ms`` if set, at most ``seconds_max``."""
        return timeout_ms / 1000 if 0 < timeout_ms < 1000 * self.seconds_max else self.seconds_max


DEFAULT_QUERIES = QuerySettings()
