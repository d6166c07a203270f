"""Declares and parses the flags of ``rayft`` for query limits and behaviour.

These flags should be the same for every server of a cluster, or a query works on one leader and not
on the next; this is not checked, since each server is configured by its own operator.
"""

import os
from collections.abc import Mapping
from typing import Any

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
from rayft.actors.launch.flags import Flag, number, read_flags, read_number, read_path
from rayft.graph.neo4j_versions import NEO4J_VERSION, NEO4J_VERSIONS

MIB = 1 << 20
SECONDS_MAX = 86_400
MEBIBYTES_MAX = 1 << 20
DATABASES_MAX = 100_000
READERS_MAX = 256
# The allowed range of a server's memory limit. An empty server takes about 160 MiB, and data may
# take 70% of the limit.
SERVER_MEBIBYTES_MIN = 256
SERVER_MEBIBYTES_MAX = 1 << 26


def _import_hosts(flag: str, text: str) -> tuple[str, ...]:
    return tuple(_import_host(flag, host) for host in text.replace(",", " ").split())


def _import_host(flag: str, text: str) -> str:
    has_port = text.rpartition(":")[2].isdigit() and ":" in text
    try:
        return write_host_port(*parse_address(text if has_port else f"{text}:{HTTPS_PORT}")).lower()
    except ValueError:
        remedy = "give whole names without https://, such as data.neo4j.com,files.internal:8443"
        refuse_flag(flag, f"{shown(text)} is not a host", remedy)


def _memory_limit(flag: str, text: str) -> int:
    if text == "0":  # the default, as in Memgraph
        return 0
    return read_number(flag, text, SERVER_MEBIBYTES_MAX, SERVER_MEBIBYTES_MIN) * MIB


def _readers(flag: str, text: str) -> int | None:
    return None if text == "auto" else read_number(flag, text, READERS_MAX, 0)


def _milliseconds_as_seconds(flag: str, text: str) -> float:
    return read_number(flag, text, SECONDS_MAX * 1000, 0) / 1000


QUERY_FLAGS = (
    Flag(
        "--query_execution_timeout_sec",
        setting="seconds_max",
        parse=number(SECONDS_MAX),
        metavar="SECONDS",
        default=str(int(limits.QUERY_SECONDS_MAX)),
        help="Maximum duration of a transaction. Clients may ask for less.",
    ),
    Flag(
        "--memory_limit",
        setting="server_bytes_max",
        parse=_memory_limit,
        metavar="MIB",
        default="0",
        show_default=False,
        help="Maximum memory of each server, in MiB. Near this limit, writes that add data are "
        "refused, and the largest queries are stopped. By default, the servers of a machine share "
        "the memory of their cgroup or host.",
    ),
    Flag(
        "--query_memory_limit",
        setting="bytes_max",
        parse=number(MEBIBYTES_MAX, unit=MIB),
        metavar="MIB",
        help="Maximum memory of one query for sorting, grouping, collecting and the rows of a "
        f"write, in MiB; by default {limits.QUERY_BYTES_MAX >> 20}.",
    ),
    Flag(
        "--query_disk_limit",
        setting="disk_bytes_max",
        parse=number(SERVER_MEBIBYTES_MAX, lowest=0, unit=MIB),
        metavar="MIB",
        help="Maximum size of the temporary files in which one query sorts, groups and joins what "
        "does not fit its memory, in MiB. With 0, such a query fails. By default "
        f"{limits.QUERY_DISK_BYTES_MAX >> 20}, but 0 if --query_memory_limit is given.",
    ),
    Flag(
        "--readers",
        parse=_readers,
        metavar="COUNT",
        default="auto",
        help="Number of reader processes per server, which run read queries on additional cores. "
        "With auto, it depends on the machine's cores and the load; on two cores there are none.",
    ),
    Flag(
        "--slow_query_threshold_ms",
        setting="slow_seconds",
        parse=_milliseconds_as_seconds,
        metavar="MILLISECONDS",
        default=str(int(DEFAULT_QUERIES.slow_seconds * 1000)),
        help="Queries that take at least this long are written to log/query.log. 0: all queries.",
    ),
    Flag(
        "--read_level",
        type=click.Choice(READ_LEVELS),
        default=READ_LEVELS[0],
        help="Default consistency level of read transactions. They see all acknowledged writes "
        "(linearizable), at least what their session has seen (bookmark), or their server's "
        "possibly stale data (local).",
    ),
    Flag(
        "--isolation_level",
        type=click.Choice(ISOLATION_LEVELS),
        default=ISOLATION_LEVELS[0],
        help="Default isolation level of explicit transactions. With snapshot, transactions "
        "conflict only if they write the same data. With serializable, a transaction that writes "
        "also fails if a concurrent commit has changed a result that it has read.",
    ),
    Flag(
        "--edition",
        type=click.Choice(EDITIONS),
        default=EDITIONS[0],
        help="The edition of Neo4j that dbms.components() reports. All features work with both, "
        "but some libraries, such as cognee, create databases only if it is enterprise.",
    ),
    Flag(
        "--neo4j_version",
        type=click.Choice(NEO4J_VERSIONS),
        default=NEO4J_VERSION,
        help="The version of Neo4j that clients are told. Rayft works the same with each, but "
        "libraries choose their statements by it: neo4j-graphrag sends SEARCH from 2026.01 on.",
    ),
    Flag(
        "--max_databases",
        setting="databases_max",
        parse=number(DATABASES_MAX),
        metavar="COUNT",
        default=str(limits.DATABASES_MAX),
        help="CREATE DATABASE is refused when the cluster has this many databases.",
    ),
    Flag(
        "--nested_properties",
        is_flag=True,
        help="Store maps and nested lists as property values, as Memgraph does, in each database "
        "that does not set the option nestedProperties itself. Use the same setting on all hosts.",
    ),
    Flag(
        "--dialect",
        type=click.Choice(DIALECTS, case_sensitive=False),
        default=DEFAULT_QUERIES.dialect,
        help="Default Cypher dialect, for databases without the option dialect. It applies where "
        "Neo4j and Memgraph differ, as in timestamp(). Use the same setting on all hosts.",
    ),
    Flag(
        "--read_staleness_limit_sec",
        setting="staleness_seconds_max",
        parse=number(SECONDS_MAX, lowest=0),
        metavar="SECONDS",
        default=str(int(limits.READ_STALENESS_SECONDS_MAX)),
        help="Maximum staleness of reads at the level 'bookmark'. A server that has not been up to "
        "date for this long does not answer them. 0: no limit.",
    ),
    Flag(
        "--allow_user_functions",
        setting="user_functions",
        is_flag=True,
        help="Run Python functions that programs register with db.register. They can do whatever "
        "the server's process can. Only programs that connect without a password can "
        "register them.",
    ),
    Flag(
        "--import_directory",
        parse=read_path,
        metavar="DIRECTORY",
        help="The only directory that LOAD CSV may read, on the server that executes the query.",
    ),
    Flag(
        "--import_hosts",
        parse=_import_hosts,
        metavar="HOSTS",
        default="",
        show_default=False,
        help="The only hosts from which LOAD CSV may read https:// addresses, separated by commas, "
        "such as data.neo4j.com,files.internal:8443.",
    ),
    Flag(
        "--import_download_limit",
        setting="download_bytes_max",
        parse=number(MEBIBYTES_MAX, unit=MIB),
        metavar="MIB",
        default=str(DEFAULT_QUERIES.download_bytes_max >> 20),
        help="Maximum size of a file that LOAD CSV reads from one of the --import_hosts, in MiB.",
    ),
)


def read_query_options(given: Mapping[str, Any]) -> QuerySettings:
    """Convert the query flags to settings. Raises ``ConfigurationError``."""
    settings = read_flags(QUERY_FLAGS, given)
    if "bytes_max" in settings:
        # An explicit memory limit turns spilling off by default, because the operator may rely on
        # large queries failing.
        settings.setdefault("disk_bytes_max", 0)
    return QuerySettings(**settings)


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
