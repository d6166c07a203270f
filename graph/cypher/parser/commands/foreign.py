"""Parses the commands of Memgraph, Neo4j and Kuzu that have no counterpart in Rayft.

A command that requests behaviour which Rayft always has is accepted, and does nothing. The other
commands are refused with advice on what to use instead, rather than with a generic syntax error.

``FOREIGN_FORMS`` lists them by their leading keywords, in which ``A|B`` is a choice and ``[A]`` is
optional. ``grammar.py`` chooses the longest match.
"""

from typing import Final, NoReturn

from rayft.graph.cypher.parser.commands.reader import CommandReader, Form, UnquotedError
from rayft.graph.cypher.syntax.commands import Action, FreeMemory, NoEffect

_ARGUMENT_ERROR: Final = "Neo.ClientError.Statement.ArgumentError"
_SYNTAX_ERROR: Final = "Neo.ClientError.Statement.SyntaxError"
_UNSUPPORTED: Final = "Neo.ClientError.Statement.UnsupportedAdministrationCommand"


def _accepted(keywords: str, *columns: str, rows: tuple[tuple[str, ...], ...] = ()) -> Form:
    """Define a command that does nothing, and returns these columns and rows."""
    return Form(keywords, lambda _: NoEffect(columns, rows))


def _refused(advice: str, *keywords: str, code: str = _ARGUMENT_ERROR) -> list[Form]:
    """Define commands that always fail with ``advice``.

    They are marked as secret, because their text may hold a password.
    """

    def refuse(reader: CommandReader) -> NoReturn:
        raise UnquotedError(f"{advice} Nothing was changed.", code=code)

    return [Form(each, refuse, secret=True) for each in keywords]


def _refused_in_favour_of(ours: str, *keywords: str) -> list[Form]:
    """Define commands that fail with the advice to write Rayft's statement ``ours`` instead."""
    return _refused(
        f"This statement is not supported. Write: {ours}.", *keywords, code=_SYNTAX_ERROR
    )


def _analyze(reader: CommandReader) -> Action:
    """Parse ANALYZE GRAPH, which has no effect because the planner's counts are current."""
    while not reader.at_end():
        reader.parser.at += 1
    return NoEffect(("label", "property", "num estimation nodes", "num groups", "avg group size"))


def _global_edge_index(reader: CommandReader) -> Action:
    """Accept and ignore Memgraph's global edge index on ``ttl``, and refuse any other.

    Rayft does not need that index, because ENABLE TTL has an index of its own.
    """
    parser = reader.parser
    if all(map(parser.accept, ("ON", ":", "("))) and parser.any_name("a property key") == "ttl":
        parser.expect(")")
        return NoEffect((), ())
    raise UnquotedError(
        "Indexes on relationships need a type: write CREATE EDGE INDEX ON :TYPE(property). "
        "Nothing was changed.",
        code=_ARGUMENT_ERROR,
    )


_LEVEL: Final = "SET GLOBAL|SESSION|NEXT TRANSACTION ISOLATION LEVEL"
_STREAM_COLUMNS: Final = (
    "name",
    "type",
    "batch_interval",
    "batch_size",
    "transformation_name",
    "owner",
    "is running",
)
FOREIGN_FORMS: Final = (
    _accepted("STORAGE MODE IN_MEMORY_TRANSACTIONAL"),
    Form("ANALYZE GRAPH", _analyze),
    Form("FREE MEMORY", lambda _: FreeMemory()),
    # CREATE SNAPSHOT does nothing: every write is already on the disks of a majority, and snapshots
    # are taken automatically as the log grows.
    _accepted("CREATE SNAPSHOT"),
    # Isolation is always snapshot isolation, or better.
    _accepted(f"{_LEVEL} SNAPSHOT ISOLATION"),
    _accepted(f"{_LEVEL} READ COMMITTED|UNCOMMITTED"),
    _accepted("SHOW STREAMS", *_STREAM_COLUMNS),
    _accepted("SHOW ENUMS", "Enum Name", "Enum Values"),
    _accepted("SHOW BUILD INFO", "build info", "value", rows=(("build_type", "Release"),)),
    *_refused_in_favour_of("SHOW SERVERS", "SHOW REPLICATION|REPLICAS|INSTANCE|COORDINATOR"),
    *_refused_in_favour_of("ADD SERVER 4 AT '10.0.0.4:7001'", "REGISTER REPLICA", "ENABLE SERVER"),
    *_refused_in_favour_of("REMOVE SERVER 2", "DROP REPLICA|SERVER"),
    *_refused_in_favour_of("SET SERVER 2 TO LEADER", "SET REPLICATION", "DEMOTE INSTANCE"),
    Form(
        "STORAGE MODE IN_MEMORY_ANALYTICAL|ON_DISK_TRANSACTIONAL",
        lambda _: NoEffect(
            remark="The storage mode stays IN_MEMORY_TRANSACTIONAL: every write is a transaction, "
            "and is on disk before it is acknowledged. Load large files with rayft import."
        ),
    ),
    *_refused_in_favour_of("STORAGE MODE IN_MEMORY_TRANSACTIONAL", "STORAGE MODE"),
    *_refused(
        "Data directories are not copied while servers run. Write a backup with rayft backup "
        "FILE, and read it with rayft restore FILE.",
        "[LOCK|UNLOCK] DATA DIRECTORY",
        "RECOVER SNAPSHOT",
        "SHOW [NEXT] SNAPSHOT|SNAPSHOTS",
    ),
    *_refused(
        "Streams are not supported. A program that reads the messages can write them with UNWIND "
        "$rows AS row CREATE ...",
        "CREATE KAFKA|PULSAR|FILE STREAM",
        "DROP|START|STOP|CHECK STREAM",
        "ALTER KAFKA STREAM",
        "START|STOP ALL STREAMS",
    ),
    *_refused(
        "There are no enums. Store the value as a string; a constraint on its type can be made "
        "with REQUIRE n.status IS :: STRING.",
        "CREATE|ALTER|DROP ENUM",
    ),
    *_refused(
        "Composite databases are not supported: a transaction uses a single database.",
        "CREATE|DROP COMPOSITE DATABASE",
        "CREATE OR REPLACE COMPOSITE DATABASE",
        code=_UNSUPPORTED,
    ),
    *_refused(
        "Tenant profiles are not supported. Write: ALTER DATABASE name SET OPTION memoryLimit "
        "'500MB'.",
        "CREATE|ALTER|DROP|SET|REMOVE|SHOW TENANT PROFILE|PROFILES",
        code=_UNSUPPORTED,
    ),
    *_refused(
        "Settings are flags of rayft, and SHOW SETTINGS shows them.",
        "SET|SHOW DATABASE SETTING|SETTINGS",
        "SET|RESET SESSION SETTING",
    ),
    Form("CREATE|DROP GLOBAL EDGE INDEX", _global_edge_index),
    *_refused(
        "Descriptions of labels and properties are not supported. Store them in nodes instead.",
        "SET|DELETE|SHOW DESCRIPTION|DESCRIPTIONS",
    ),
    *_refused(
        "Rayft needs no licence. Each server reports its metrics at the HTTP path /metrics.",
        "SHOW LICENSE|METRICS",
    ),
    *_refused("SHOW TRANSACTIONS shows which clients are active.", "SHOW ACTIVE USERS"),
    *_refused(
        "A transaction chooses its isolation level by its metadata, rayft.isolation: 'snapshot' or "
        "'serializable'. The flag --isolation_level sets the default.",
        "SET GLOBAL|SESSION|NEXT TRANSACTION",
    ),
    *_refused("Write PROFILE before a query to see what it does.", "SET SESSION TRACE"),
    *_refused_in_favour_of(
        "SHOW STORAGE INFO", "SHOW MEMORY INFO", "SHOW STORAGE INFO ON DATABASE"
    ),
    *_refused_in_favour_of("SHOW TRANSACTIONS", "SHOW RUNNING|COMMITTING|ABORTING"),
    *_refused_in_favour_of("SHOW PROCEDURES", "SHOW QUERY CALLABLE MAPPINGS"),
    *_refused(
        "The server stores no parameters. Send them with each statement.",
        "SET|UNSET [GLOBAL] PARAMETER",
        "SHOW PARAMETERS",
        "DELETE ALL PARAMETERS",
        code=_SYNTAX_ERROR,
    ),
    *_refused(
        "User profiles are not supported. Write: ALTER DATABASE name SET OPTION memoryLimit "
        "'500MB'.",
        "CREATE|UPDATE|DROP|SHOW|CLEAR PROFILE|PROFILES",
        "SHOW RESOURCE USAGE",
        code=_SYNTAX_ERROR,
    ),
    *_refused(
        "Overwrite the certificate and its key: each server takes the new ones within seconds.",
        "RELOAD",
        code=_SYNTAX_ERROR,
    ),
    *_refused("Load large files with rayft import.", "EDGE IMPORT MODE", code=_SYNTAX_ERROR),
    # Kuzu
    *_refused(
        "There are no tables: CREATE (:Person {name: 'Ada'}) needs no declaration. For a primary "
        "key, write CREATE CONSTRAINT FOR (n:Person) REQUIRE n.name IS NODE KEY.",
        "CREATE NODE TABLE",
        code=_SYNTAX_ERROR,
    ),
    *_refused(
        "There are no tables: CREATE (a)-[:KNOWS {since: 2020}]->(b) needs no declaration.",
        "CREATE REL TABLE",
        code=_SYNTAX_ERROR,
    ),
    *_refused(
        "There are no tables. Change the nodes of a label with MATCH (n:Label) and SET, REMOVE or "
        "DETACH DELETE.",
        "ALTER|DROP TABLE",
        code=_SYNTAX_ERROR,
    ),
    *_refused(
        "Read files and folders with rayft import PATH or db.import_files(path), or with LOAD CSV. "
        "Write them with rayft export PATH.",
        "COPY",
        "IMPORT|EXPORT DATABASE",
        code=_SYNTAX_ERROR,
    ),
    *_refused(
        "There are no extensions: full-text and vector indexes and the algorithms are built in.",
        "INSTALL",
        "LOAD EXTENSION|FTS|VECTOR|ALGO",
        code=_SYNTAX_ERROR,
    ),
)
