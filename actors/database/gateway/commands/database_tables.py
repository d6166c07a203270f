"""Builds the result rows of SHOW DATABASES and SHOW ALIASES.

A gateway stores no list of databases, and asks a server for each of these commands. Tools for Neo4j
also expect a database ``system``, which has no graph.
"""

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache
from typing import Any, Final

from msgspec import structs

from rayft.actors.base import limits
from rayft.actors.database.databases.directory import (
    DEFAULT_DATABASE,
    FIRST,
    SEPARATOR,
    SYSTEM,
    DatabaseRecord,
    decode_records,
)
from rayft.actors.database.databases.positions import datetime_of
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.steps import ServerLost
from rayft.actors.database.gateway.cluster.view import ClusterView
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.rpc import requests
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.cypher.syntax.expressions import Binary, Expression, Literal, Parameter, Variable
from rayft.graph.cypher.syntax.server_tables import MORE_COLUMNS, SHOWN_COLUMNS
from rayft.graph.storage.cdc.change_log import OFF

_ALIAS_COLUMNS: Final = ["name", "composite", "database", "location", "url", "user"]


@dataclass(frozen=True, slots=True)
class DatabaseListing:
    """The databases that a user may see, without ``system``."""

    records: Sequence[DatabaseRecord]
    home: str = DEFAULT_DATABASE
    inherited: bool = False  # see ``DatabaseDirectory``


async def default_language(caller: Caller) -> int | None:
    """Fetch the default version of Cypher in the caller's database; None if no server answers."""
    caller = await caller.in_group_of(caller.database)
    server = caller.view.serving_leader or caller.own_or_member()
    version: int | None = await caller.try_ask(server, requests.ShowLanguage())
    return version


async def shown_databases(
    caller: Caller, names: Sequence[str] | None = None, *, for_aliases: bool = False
) -> DatabaseListing:
    """Fetch the databases, or those with one of ``names``; "" stands for the home database.

    The leader is asked first. Clients need this listing most when there is no leader, so any server
    may answer in that case. If no server answers, only the default database is known to exist.
    """
    caller = caller.in_any_group()
    listing = await _listing(caller, names, for_aliases)
    if listing is not None:
        return listing if for_aliases else await _completed(caller, listing, names)
    if names is not None and {"", *FIRST.names}.isdisjoint(names):
        return DatabaseListing([])
    return DatabaseListing([structs.replace(FIRST, language=await default_language(caller) or 0)])


async def _completed(
    caller: Caller, listing: DatabaseListing, names: Sequence[str] | None
) -> DatabaseListing:
    """Complete a listing with the fields and branches that only each database's group knows."""
    records = {record.number: record for record in listing.records}
    wants_branch = any(SEPARATOR in name for name in names or ())
    holding_groups = (
        {*caller.groups()} if wants_branch else {record.group for record in listing.records}
    )
    others = [caller.in_group(group) for group in holding_groups - {caller.group}]
    group_listings = await asyncio.gather(*(_listing(other, names, False) for other in others))
    for group_caller, group_listing in zip(
        (caller, *others), (listing, *group_listings), strict=True
    ):
        if group_listing:
            for record in group_listing.records:
                if record.is_branch:
                    records[record.number] = structs.replace(record, group=group_caller.group)
                elif record.group == group_caller.group and record.number in records:
                    records[record.number] = record
    return replace(listing, records=list(records.values()))


async def _listing(
    caller: Caller, names: Sequence[str] | None, for_aliases: bool
) -> DatabaseListing | None:
    """The databases as the caller's group knows them; None if none of its servers answers."""
    view, wanted = caller.view, None if names is None else list(names)
    attempts = [(view.serving_leader, requests.ShowDatabases(names=wanted))]
    for server in sorted(view.servers, key=lambda one: (not view.may_read(one), one != view.home)):
        local = requests.ShowDatabases(
            names=wanted, read_only=True, staleness_ms_max=requests.ANY_STALENESS
        )
        attempts.append((server, local))
    for server, request in attempts:
        request.for_aliases = for_aliases
        if server in view.servers and not view.is_witness(server):
            with suppress(ServerLost, TimeoutError):
                answer = await caller.ask(server, request, limits.LISTING_SECONDS_MAX)
                return DatabaseListing(
                    decode_records(answer["records"]), answer["home"], answer["inherited"]
                )
    return None


def database_rows(
    caller: Caller, listing: DatabaseListing, *, with_system: bool = True, with_details: bool = True
) -> Table:
    """The rows of SHOW DATABASES: one for each database and each server of its group.

    Unless ``with_details`` is set, the rows lack the columns that only YIELD shows. If the cluster
    has several groups, the last of these extra columns is ``group``.

    A row is put together from lists of adjacent columns: the database's name, type, aliases and
    access; the server's address, role and whether it writes; the requested status, the current
    status and its message; whether the database is the default or the home; and the details.
    """
    places_in = cache(lambda group: _places(caller.in_group(group)))
    with_group = with_details and caller.router.locator.has_groups
    rows: list[list[Any]] = []
    records = [*listing.records, *([SYSTEM] if with_system else [])]
    for record in sorted(records, key=lambda record: record.name):
        kind = "system" if record is SYSTEM else "standard"
        access = "read-only" if record.read_only else "read-write"
        status = "online" if record.online else "offline"
        database_columns = [record.name, kind, list(record.aliases), access]
        default_and_home = [record.name == DEFAULT_DATABASE, record.name == listing.home, []]
        details = _details(record, listing) if with_details else []
        view = caller.router.in_group(record.group).view
        places = places_in(record.group)
        readable = sum(map(view.may_read, places))
        # A group without a known server gets one row, with the server id 0.
        for server, server_columns in places.items() or [(0, [None, "unknown", False])]:
            current_status = [status, ""]
            is_unheard = server in view.unheard and view.serving_leader not in (0, server)
            if server not in view.servers or server in view.unresponsive or is_unheard:
                unreachable = f"Server {server}" if server else f"Group {record.group}"
                current_status = ["unknown", f"{unreachable} is unreachable."]
            row = [*database_columns, *server_columns, status, *current_status, *default_and_home]
            if with_details:
                row += [record.uuid or None, str(server), readable, len(places) - readable]
            rows.append(row + details + [record.group] * with_group)
    more = MORE_COLUMNS["databases"] if with_details else ()
    return [*SHOWN_COLUMNS["databases"], *more, *["group"] * with_group], rows


def _details(record: DatabaseRecord, listing: DatabaseListing) -> list[Any]:
    """The trailing columns of SHOW DATABASES, which are the same for all servers."""
    language = f"CYPHER {record.language}" if record.language else None
    created = datetime_of(record.created_ms) if record.created_ms else None
    return [None, None, created, *[None] * 5, language, _options(record, listing)]


def _places(caller: Caller) -> dict[int, list[Any]]:
    """Map each server that has, or will get, the group's data to (address, role, writer)."""
    view = caller.view
    server_ids = {*view.servers, *view.silent()}
    if not caller.router.locator.has_groups:
        server_ids |= view.gateways.keys()
    elif not caller.group:  # each host runs a server of the first group, also if it is no member
        server_ids = set(filter(view.may_read, server_ids))
    return {
        server: _place(view, server) for server in sorted(server_ids) if not view.is_witness(server)
    }


def _place(view: ClusterView, server: int) -> list[Any]:
    """One server's values for the columns ``address``, ``role`` and ``writer``."""
    gateway = view.gateways.get(server)
    return [
        None if gateway is None else gateway.address,
        "primary" if view.may_read(server) else "secondary",
        server == view.serving_leader,
    ]


def _options(record: DatabaseRecord, listing: DatabaseListing) -> dict[str, Any]:
    options = {
        "txLogEnrichment": record.capture != OFF and record.capture,
        "memoryLimit": record.memory_bytes_max,
        "pastRetention": record.past_seconds,
        "pastLimit": record.past_bytes_max,
        "nestedProperties": record.nested_properties,
        "closedSchema": record.closed_schema,
        "dialect": record.dialect,
        "lostGroup": record.lost_group,
        "fallback": listing.inherited and record.name == DEFAULT_DATABASE,
    }
    return {key: value for key, value in options.items() if value}


async def _show(context: CommandContext, action: c.ShowDatabases) -> Table:
    names = [str(context.value(name)).lower() for name in action.names] or _only_name(context)
    listing = await shown_databases(context.caller, names)
    with_system = names is None or SYSTEM.name in names
    with_details = context.step.command.selection is not None
    return database_rows(
        context.caller, listing, with_system=with_system, with_details=with_details
    )


def _only_name(context: CommandContext) -> list[str] | None:
    """Return ``[name]`` if WHERE restricts the listing to one database name, and else None.

    The caller can then skip building the rows of all other databases.
    """
    selection = context.step.command.selection
    if selection is None or selection.order is not None:
        return None
    # The variable under which YIELD exposes the column ``name``.
    variable = Variable(dict(selection.yields or (("name", "name"),)).get("name", ""))

    def name_in(condition: Expression | None) -> Any:
        match condition:
            case Binary("AND", left, right):
                return name_in(left) or name_in(right)
            case Binary("=", left, Literal(value)) if left == variable:
                return value
            case Binary("=", left, Parameter() as parameter) if left == variable:
                return context.parameters.get(parameter.name)
        return None

    name = name_in(selection.where)
    return [name] if isinstance(name, str) else None


async def _show_aliases(context: CommandContext, action: c.ShowAliases) -> Table:
    names = None if action.name is None else [context.string(action.name).lower()]
    rows = [
        [alias, None, record.name, "local", None, None]
        for record in (await shown_databases(context.caller, names, for_aliases=True)).records
        for alias in record.aliases
        if names is None or alias in names
    ]
    return _ALIAS_COLUMNS, sorted(rows, key=lambda row: str(row[0]))


FUNCTIONS: Final[dict[type, Any]] = {c.ShowDatabases: _show, c.ShowAliases: _show_aliases}
