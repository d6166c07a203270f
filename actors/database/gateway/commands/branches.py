"""Commands for branches and time travel.

The gateway only resolves parameters. The leader validates and applies each change.
"""

import asyncio
from math import ceil
from typing import Any, Final

from msgspec import structs

from rayft.actors.base.errors import NotLeader
from rayft.actors.database.databases import changes
from rayft.actors.database.databases.directory import SEPARATOR, SYSTEM_DATABASE, decode_records
from rayft.actors.database.databases.positions import datetime_of, position_of
from rayft.actors.database.gateway.cluster.caller import Caller, value_of
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.databases import (
    apply_change,
    if_taken,
    name_of,
    request_for,
)
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.gateway.session.options import own_metadata
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.conflict_rows import decode_revert_row, decode_row, state_of
from rayft.bolt.limits import RESULTS
from rayft.bolt.packstream import unpack
from rayft.graph.branches import conflicts
from rayft.graph.cypher.syntax import Parameter
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.values.lazy_driver import driver

# How often a listing checks that the server which it waits for still responds.
_POLL_SECONDS: Final = 0.1

_COLUMNS: Final = ["name", "branch", "parent", "owner", "createdAt", "expiresAt", "memory"]
_STATUS_COLUMNS: Final = ["changes", "behind", "warnings", "ofPast"]
_PAST_COLUMNS: Final = ["name", "retention", "oldest", "bytes", "limit"]
_STATE_CHARS_MAX: Final = 100
_STATE_AND_WINNER: Final = (
    "A merge that names a state takes no ON CONFLICT KEEP, because the winner would change what no "
    "diff has shown. Nothing was done. Resolve the conflicts by UPDATE BRANCH ... ON CONFLICT "
    "KEEP, or update(keep=...) in Python, and then review and merge the result"
)
_LIFETIME_SECONDS_MAX: Final = 100 * 365 * 86_400


def _parent(context: CommandContext, parent: c.Text | None) -> str:
    """Resolve the name of the parent database in a command; return "" if it is omitted."""
    name = "" if parent is None else name_of(context, parent)
    if parent is not None and not name:
        raise changes.refused("The name of a database cannot be empty")
    return name


def _names(context: CommandContext, action: c.BranchAction) -> tuple[str, str, str]:
    """The first three fields of a ``BranchChange``: branch, parent and the session's database."""
    return name_of(context, action.name), _parent(context, action.parent), context.step.database


def _about(change: changes.BranchChange) -> str:
    """The database name with which to look up a branch's group; "" for the home database."""
    session = "" if change.session == SYSTEM_DATABASE else change.session
    return change.parent or change.name.rpartition(SEPARATOR)[0] or session


async def _ask_holders(
    context: CommandContext, name: str, request: requests.StateRequest
) -> list[Any]:
    """Send a read request to the group of database ``name``, and return a list of answers.

    If ``name`` is empty, all reachable groups are asked.
    """
    caller = context.caller
    if name or not caller.router.locator.has_groups:
        return [await caller.read_about(name, request)]

    async def ask(group: Caller) -> Any:
        """The answer of a group's leader, or else of any server; None if none answers."""
        while server := group.view.best_informed if group.view.has_members else 0:
            own = structs.replace(request)
            if server != group.view.serving_leader:
                own.read_only, own.staleness_ms_max = True, requests.ANY_STALENESS
            reading = asyncio.create_task(group.read(own))
            # Wait for the answer, but ask again if the best server or the leader changes.
            choice = server, group.view.serving_leader
            try:
                while choice == (group.view.best_informed, group.view.serving_leader):
                    if group.view.is_blank:
                        return None
                    await asyncio.wait([reading], timeout=_POLL_SECONDS)
                    if reading.done():
                        return reading.result()
            except NotLeader:
                break
            finally:
                reading.cancel()
        return None

    answers = await asyncio.gather(*(ask(caller.in_group(group)) for group in caller.groups()))
    return [one for one in answers if one is not None] or [await caller.read(request)]


def _lifetime_ms(context: CommandContext, action: c.CreateBranch) -> int:
    """A new branch's lifetime in milliseconds; 0 (unlimited) if it is omitted or null."""
    written = action.lifetime
    count = context.value(written) if isinstance(written, Parameter) else written
    if count is None:
        return 0
    seconds = 0.0 if type(count) not in (int, float) else float(count) * action.unit_seconds
    if not 0 < seconds <= _LIFETIME_SECONDS_MAX:
        raise changes.refused(
            f"EXPIRES IN needs a number above 0, and at most 100 years, not {count!r:.100}"
        )
    return ceil(seconds * 1000)


def _state(context: CommandContext, given: c.Text, source: str) -> str:
    """Evaluate and validate AT STATE. ``source`` names where a user gets such a value."""
    state = context.value(given)
    if not (isinstance(state, str) and state.isascii() and 0 < len(state) <= _STATE_CHARS_MAX):
        raise changes.refused(f"AT STATE needs the column `state` of {source}, not {state!r:.100}")
    return state


async def _change(context: CommandContext, action: c.BranchAction) -> Table | None:
    names = _names(context, action)
    change: changes.Change
    match action:
        case c.CreateBranch():
            as_of = "" if action.as_of is None else position_of(context.value(action.as_of)).text
            lifetime_ms = _lifetime_ms(context, action)
            change = changes.CreateBranch(*names, if_taken(action), lifetime_ms, as_of)
        case c.DropBranch():
            change = changes.DropBranch(*names, action.if_exists)
        case c.MergeBranch() if action.state is not None:
            if action.keep:
                raise changes.refused(_STATE_AND_WINNER)
            state = _state(context, action.state, "rayft.branch.diff()")
            change = changes.MergeReviewed(*names, state=state)
        case c.UpdateBranch() if action.state is not None:
            state = _state(context, action.state, "SHOW BRANCH CONFLICTS")
            change = changes.UpdateReviewed(*names, action.keep, state)
        case c.UpdateBranch():
            change = changes.UpdateBranch(*names, action.keep)
        case c.MergeBranch():
            change = changes.MergeBranch(*names, action.keep)
        case _:
            change = changes.ResetBranch(*names)
    return await apply_change(context, [_named_request(context, change)], about=_about(change))


async def _show_conflicts(context: CommandContext, action: c.ShowBranchConflicts) -> Table:
    change = changes.BranchConflicts(*_names(context, action))
    rows = value_of(await context.caller.write_about(_about(change), request_for(change)))
    # Only with YIELD does each row end with the digest of the whole list.
    state = [state_of(rows)] * context.has_yield
    decoded = await asyncio.to_thread(lambda: [decode_row(row) + state for row in rows])
    return [*conflicts.COLUMNS, *["state"] * context.has_yield], decoded


async def _show_status(context: CommandContext, action: c.ShowBranchStatus) -> Table:
    change = changes.BranchStatus(*_names(context, action))
    row = value_of(await context.caller.write_about(_about(change), request_for(change)))
    return _STATUS_COLUMNS, [row]


def _time(time_ms: int) -> driver.DateTime | None:
    return datetime_of(time_ms) if time_ms else None


async def _show(context: CommandContext, action: c.ShowBranches) -> Table:
    name = _parent(context, action.parent)
    rows = []
    branches = {  # keyed by name, because two groups may list a branch that is moving
        record.name: (record, size)
        for answer in await _ask_holders(context, name, requests.ShowBranches(parent=name))
        for record, size in zip(decode_records(answer["records"]), answer["bytes"], strict=True)
    }
    for record, size in branches.values():
        parent, _, branch = record.name.partition(SEPARATOR)
        times = _time(record.created_ms), _time(record.expires_ms)
        rows.append([record.name, branch, parent, record.owner or None, *times, size])
    return _COLUMNS, sorted(rows, key=lambda row: str(row[0]))


async def _show_past(context: CommandContext, action: c.ShowPast) -> Table:
    database = _parent(context, action.name)
    answers = await _ask_holders(context, database, requests.ShowPast(name=database))
    unique_rows = {row[0]: row for rows in answers for row in rows}.values()
    rows = [
        [
            name,
            driver.Duration(days=retention // 86_400, seconds=retention % 86_400),
            _time(oldest),
            *sizes,
        ]
        for name, retention, oldest, *sizes in sorted(unique_rows)
    ]
    return _PAST_COLUMNS, rows


async def _reset(context: CommandContext, action: c.ResetDatabase) -> Table | None:
    to = position_of(context.value(action.to)).text
    change = changes.ResetDatabase(name_of(context, action.name), to)
    return await apply_change(context, [_named_request(context, change)], about=change.name)


def _range(context: CommandContext, action: c.RangeAction) -> tuple[str, str, str, str]:
    """The first four fields of a ``Revert``: the database, both states, and the branch."""
    before, after = (position_of(context.value(one)).text for one in (action.before, action.after))
    branch = "" if action.branch is None else name_of(context, action.branch)
    if action.branch is not None and not branch:
        raise changes.refused("The name of a branch cannot be empty")
    return name_of(context, action.name), before, after, branch


async def _revert(context: CommandContext, action: c.RevertDatabase) -> Table | None:
    if action.state is not None and action.keep:
        raise changes.refused(
            "A revert that names a state takes no ON CONFLICT KEEP, because the winner would "
            "change what no diff has shown. Revert IN BRANCH, and review and merge that branch"
        )
    state = "" if action.state is None else _state(context, action.state, "rayft.past.diff()")
    change = changes.Revert(*_range(context, action), action.with_others, action.keep, state)
    return await apply_change(context, [_named_request(context, change)], about=change.name)


async def _show_revert_conflicts(context: CommandContext, action: c.ShowRevertConflicts) -> Table:
    change = changes.RevertConflicts(*_range(context, action))
    rows = value_of(await context.caller.write_about(change.name, request_for(change)))
    decoded = await asyncio.to_thread(lambda: list(map(decode_revert_row, rows)))
    return list(conflicts.REVERT_COLUMNS), decoded


def _named_request(context: CommandContext, change: changes.Change) -> requests.Request:
    """The request for a change, with the metadata of the client's transaction."""
    packed = context.caller.client.metadata
    metadata = packed and own_metadata(unpack(packed, 0, RESULTS)[0])
    return requests.ChangeDatabases(change=changes.encode_change(change), metadata=metadata)


async def _erase(context: CommandContext, action: c.ErasePast) -> Table | None:
    change = changes.ErasePast(name_of(context, action.name))
    return await apply_change(context, [request_for(change)], about=change.name)


FUNCTIONS: Final[dict[type, Any]] = {
    c.CreateBranch: _change,
    c.ResetBranch: _change,
    c.DropBranch: _change,
    c.MergeBranch: _change,
    c.UpdateBranch: _change,
    c.ShowBranchConflicts: _show_conflicts,
    c.ShowBranchStatus: _show_status,
    c.ShowBranches: _show,
    c.ShowPast: _show_past,
    c.ResetDatabase: _reset,
    c.RevertDatabase: _revert,
    c.ShowRevertConflicts: _show_revert_conflicts,
    c.ErasePast: _erase,
}
