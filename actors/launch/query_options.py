"""Reads the flags of ``rayft`` that say what queries may do.

These flags should be the same for every server of a cluster, or a query works on one leader and not
on the next; this is not checked, since each server is configured by its own operator.
"""

from __future__ import annotations

import os

import click

from rayft.actors.base import limits
from rayft.actors.base.addresses import parse_address, write_host_port
from rayft.actors.base.config import refuse_flag, shown
from rayft.actors.base.cypher_dialects import DIALECTS
from rayft.actors.database.execution.csv_sources.downloads import HTTPS_PORT
from rayft.actors.database.execution.query_settings import (
    DEFAULT_QUERIES,
    EDITIONS,
    ISOLATION_LEVELS,
    READ_LEVELS,
    QuerySettings,
)
from rayft.actors.launch.flags import flags, read_number, read_path

__all__ = ["check_import_directory", "query_options", "read_query_options"]

SECONDS_MAX = 86_400
MEBIBYTES_MAX = 1 << 20
DATABASES_MAX = 100_000
READERS_MAX = 256
# An empty server takes about 160 MiB, and data may take 70% of the limit.
SERVER_MEBIBYTES_MIN, SERVER_MEBIBYTES_MAX = 256, 1 << 26

# A decorator: the command takes these flags; give them to ``read_query_options``.
query_options = flags(
    click.option(
        "--query_execution_timeout_sec",
        metavar="SECONDS",
        default=str(int(limits.QUERY_SECONDS_MAX)),
        show_default=True,
        help="Maximum duration of a transaction. Clients may ask for less.",
    ),
    click.option(
        "--memory_limit",
        metavar="MIB",
        default="0",
        help="Maximum memory of each server, in MiB. Near it, writes that add data are refused, "
        "and the largest queries are stopped. By default, the servers of a machine share the "
        "memory of their cgroup or host.",
    ),
    click.option(
        "--query_memory_limit",
        metavar="MIB",
        help="Maximum memory of one query for sorting, grouping, collecting and the rows of a "
        f"write, in MiB; by default {limits.QUERY_BYTES_MAX >> 20}.",
    ),
    click.option(
        "--query_disk_limit",
        metavar="MIB",
        help="Maximum size of the temporary files in which one query sorts, groups and joins what "
        "does not fit its memory, in MiB. With 0, such a query fails. By default "
        f"{limits.QUERY_DISK_BYTES_MAX >> 20}, but 0 if --query_memory_limit is given.",
    ),
    click.option(
        "--readers",
        metavar="COUNT",
        default="auto",
        show_default=True,
        help="Reader processes of each server, which run its reads on further cores. With auto, "
        "their number follows the machine's cores and the load; on two cores there is none.",
    ),
    click.option(
        "--slow_query_threshold_ms",
        metavar="MILLISECONDS",
        default=str(int(DEFAULT_QUERIES.slow_seconds * 1000)),
        show_default=True,
        help="Queries that take at least this long are written to log/query.log. 0: all queries.",
    ),
    click.option(
        "--read_level",
        type=click.Choice(READ_LEVELS),
        default=READ_LEVELS[0],
        show_default=True,
        help="What transactions in read mode show by default: every write acknowledged before "
        "(linearizable), at least what their session has seen (bookmark), or the data that "
        "their server has (local).",
    ),
    click.option(
        "--isolation_level",
        type=click.Choice(ISOLATION_LEVELS),
        default=ISOLATION_LEVELS[0],
        show_default=True,
        help="Default isolation level of explicit transactions. With snapshot, COMMIT fails if "
        "another transaction has written the same data. With serializable, it fails if a query "
        "would now give another result.",
    ),
    click.option(
        "--edition",
        type=click.Choice(EDITIONS),
        default=EDITIONS[0],
        show_default=True,
        help="The edition of Neo4j that dbms.components() names. All features work with both, but "
        "some libraries, such as cognee, create databases only if it is enterprise.",
    ),
    click.option(
        "--max_databases",
        metavar="COUNT",
        default=str(limits.DATABASES_MAX),
        show_default=True,
        help="CREATE DATABASE is refused when the cluster has this many databases.",
    ),
    click.option(
        "--nested_properties",
        is_flag=True,
        help="Store maps and nested lists as property values, as Memgraph does, in each database "
        "that does not set the option nestedProperties itself. Give all hosts the same choice.",
    ),
    click.option(
        "--dialect",
        type=click.Choice(DIALECTS, case_sensitive=False),
        default=DEFAULT_QUERIES.dialect,
        show_default=True,
        help="Whose meaning a statement has where the two differ, such as timestamp(), in each "
        "database that does not set the option dialect itself. Give all hosts the same choice.",
    ),
    click.option(
        "--read_staleness_limit_sec",
        metavar="SECONDS",
        default=str(int(limits.READ_STALENESS_SECONDS_MAX)),
        show_default=True,
        help="A server that has not been up to date for this long answers no reads of the level "
        "'bookmark'. 0: no limit.",
    ),
    click.option(
        "--allow_user_functions",
        is_flag=True,
        help="Run Python functions that programs register with db.register. They can do whatever "
        "the server's process can. Only programs that connect without a password can "
        "register them.",
    ),
    click.option(
        "--import_directory",
        metavar="DIRECTORY",
        help="The only directory that LOAD CSV may read, on the server that executes the query.",
    ),
    click.option(
        "--import_hosts",
        metavar="HOSTS",
        default="",
        help="The only hosts from which LOAD CSV may read https:// addresses, separated by commas, "
        "such as data.neo4j.com,files.internal:8443.",
    ),
    click.option(
        "--import_download_limit",
        metavar="MIB",
        default=str(DEFAULT_QUERIES.download_bytes_max >> 20),
        show_default=True,
        help="Maximum size of a file that LOAD CSV reads from such a host, in MiB.",
    ),
)


def read_query_options(
    *,
    query_execution_timeout_sec: str,
    memory_limit: str,
    query_memory_limit: str | None,
    query_disk_limit: str | None,
    readers: str,
    slow_query_threshold_ms: str,
    read_level: str,
    isolation_level: str,
    edition: str,
    max_databases: str,
    nested_properties: bool,
    dialect: str,
    read_staleness_limit_sec: str,
    allow_user_functions: bool,
    import_directory: str | None,
    import_hosts: str,
    import_download_limit: str,
) -> QuerySettings:
    """Convert the query flags to settings. Raises ``ConfigurationError``."""
    seconds = read_number("--query_execution_timeout_sec", query_execution_timeout_sec, SECONDS_MAX)
    memory, disk = DEFAULT_QUERIES.bytes_max, DEFAULT_QUERIES.disk_bytes_max
    if query_memory_limit is not None:  # whoever sets it may rely on the refusal
        memory = read_number("--query_memory_limit", query_memory_limit, MEBIBYTES_MAX) << 20
        disk = 0
    if query_disk_limit is not None:
        disk = read_number("--query_disk_limit", query_disk_limit, SERVER_MEBIBYTES_MAX, 0) << 20
    directory = read_path(import_directory)
    staleness = read_number("--read_staleness_limit_sec", read_staleness_limit_sec, SECONDS_MAX, 0)
    slow_ms = read_number(
        "--slow_query_threshold_ms", slow_query_threshold_ms, SECONDS_MAX * 1000, 0
    )
    download = read_number("--import_download_limit", import_download_limit, MEBIBYTES_MAX)
    return QuerySettings(
        seconds,
        memory,
        allow_user_functions,
        directory,
        staleness,
        read_level,
        isolation_level,
        slow_seconds=slow_ms / 1000,
        server_bytes_max=_memory_limit(memory_limit) << 20,
        import_hosts=tuple(map(_import_host, import_hosts.replace(",", " ").split())),
        download_bytes_max=download << 20,
        edition=edition,
        databases_max=read_number("--max_databases", max_databases, DATABASES_MAX),
        readers=None if readers == "auto" else read_number("--readers", readers, READERS_MAX, 0),
        nested_properties=nested_properties,
        dialect=dialect,
        disk_bytes_max=disk,
    )


def _import_host(text: str) -> str:
    has_port = text.rpartition(":")[2].isdigit() and ":" in text
    try:
        return write_host_port(*parse_address(text if has_port else f"{text}:{HTTPS_PORT}")).lower()
    except ValueError:
        remedy = "give whole names without https://, such as data.neo4j.com,files.internal:8443"
        refuse_flag("--import_hosts", f"{shown(text)} is not a host", remedy)


def _memory_limit(text: str) -> int:
    if text == "0":  # the default, as in Memgraph
        return 0
    return read_number("--memory_limit", text, SERVER_MEBIBYTES_MAX, SERVER_MEBIBYTES_MIN)


def check_import_directory(directory: str) -> None:
    """Refuse an import directory that does not exist, or that this user cannot read."""
    problem = ""
    if directory and not os.path.isdir(directory):
        problem = "is a file" if os.path.exists(directory) else "is not there"
    elif directory and not os.access(directory, os.R_OK | os.X_OK):
        problem = "cannot be read"
    if problem:
        remedy = "name the directory that has the files"
        refuse_flag("--import_directory", f"{directory} {problem}", remedy)
