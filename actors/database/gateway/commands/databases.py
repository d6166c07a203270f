"""Commands that create, alter and drop databases and aliases, and the steps of a restore.

The gateway resolves parameters and checks options. The leader validates and applies the change
(``databases/changes.py``).
"""

import secrets
from collections.abc import Callable
from typing import Any, Final

from msgspec import UNSET

from rayft.actors.database.databases import changes
from rayft.actors.database.databases.changes import Change, IfTaken
from rayft.actors.database.databases.directory import SEPARATOR, SYSTEM_DATABASE, not_found
from rayft.actors.database.databases.options import DatabaseOptions, read_options
from rayft.actors.database.gateway.cluster.caller import Caller, value_of
from rayft.actors.database.gateway.commands.context import CommandContext
from rayft.actors.database.gateway.commands.groups import with_facts_of_groups
from rayft.actors.database.gateway.commands.tables import Table
from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.replies import Reply
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.cypher.syntax import Parameter
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.errors import GraphError
from rayft.graph.storage.cdc.change_log import OFF

_PACKER = Packer()
# Names are truncated to this length before they are sent to a server. No valid name is longer.
_NAME_CHARS_MAX: Final = 256


def name_of(context: CommandContext, text: c.Text) -> str:
    return context.string(text)[:_NAME_CHARS_MAX]


def if_taken(action: c.CreateDatabase | c.CreateAlias | c.CreateBranch) -> IfTaken:
    if action.replaces:
        return IfTaken.REPLACE
    return IfTaken.SKIP if action.if_not_exists else IfTaken.FAIL


def _options(
    context: CommandContext, given: tuple[c.DatabaseOption, ...] | Parameter
) -> DatabaseOptions:
    if not isinstance(given, Parameter):
        return read_options(
            (key, context.value(value) if isinstance(value, Parameter) else value)
            for key, value in given
        )
    if not isinstance(values := context.value(given), dict):
        text = f"The parameter ${given.name} must be a map. Nothing was changed."
        raise GraphError(text, code=codes.STATEMENT_TYPE_ERROR)
    return read_options(values.items())


def request_for(change: Change) -> requests.Request:
    return requests.ChangeDatabases(change=changes.encode_change(change))


def _closing_request(database: str, closed: bool) -> requests.Request:
    """Build the request that sets the option closedSchema.

    The option is stored in the graph and existing data must be validated, so the request is a
    Cypher statement.
    """
    statement = requests.Statement(f"ALTER CURRENT GRAPH TYPE {'CLOSE' if closed else 'OPEN'}")
    return requests.Begin(statement=statement, autocommit=True, database=database)


async def apply_change(
    context: CommandContext,
    sent: list[requests.Request],
    on_error: Callable[[GraphError], None] | None = None,
    about: str | None = None,
    if_changed: requests.Request | None = None,
) -> Table | None:
    """Send a command's requests to the leader, now or at COMMIT.

    Returns an empty table if nothing has changed, and otherwise None. ``on_error`` may suppress an
    error, or raise another in its place. The requests go to the group of the database ``about``, or
    by default to the first group. If they have changed something, the request ``if_changed`` is
    sent after them.
    """
    replies: list[Reply] = []

    async def write(request: requests.Request) -> Reply:
        is_for_graph = isinstance(request, requests.ChangeLog | requests.Begin)
        name = request.database if is_for_graph else about
        caller = context.caller
        if isinstance(request, requests.ChangeDatabases) and caller.router.locator.has_groups:
            change = changes.decode_change(request.change)
            encoded = changes.encode_change(await with_facts_of_groups(caller, change))
            request = requests.ChangeDatabases(change=encoded, metadata=request.metadata)
        return await (caller.write(request) if name is None else caller.write_about(name, request))

    def has_changed() -> bool:
        """Whether any request had an effect. A reply with a body reports that it had none."""
        pairs = zip(sent, replies, strict=False)
        return any(
            isinstance(request, requests.Begin) or not reply.body for request, reply in pairs
        )

    async def send() -> int:
        try:
            replies.extend([await write(request) for request in sent])
            if if_changed is not None and has_changed():
                await write(if_changed)
        except GraphError as error:
            if on_error is None:
                raise
            on_error(error)
        return context.caller.written_index if replies else 0

    await context.apply(send)
    # In an explicit transaction, the requests are sent only at COMMIT.
    is_deferred = context.step.held is not None
    return None if is_deferred or has_changed() else ([], [])


async def _create(context: CommandContext, action: c.CreateDatabase) -> Table | None:
    options = _options(context, action.options)
    if options.fallback is not None:
        text = "A new database cannot have the option fallback. Nothing was changed."
        raise GraphError(text, code=codes.STATEMENT_ARGUMENT_ERROR)
    change = changes.CreateDatabase(
        name_of(context, action.name),
        if_taken(action),
        action.language,
        options.memory_bytes_max or 0,
        options.capture or OFF,
        guarded=context.step.database != SYSTEM_DATABASE,
        past_seconds=options.past_seconds or 0,
        past_bytes_max=options.past_bytes_max or 0,
        nested_properties=None if options.nested_properties is UNSET else options.nested_properties,
        dialect=options.dialect or None,
        group=options.group,
    )

    closing = _closing_request(change.name.lower(), True) if options.closed_schema else None
    return await apply_change(context, [request_for(change)], if_changed=closing)


async def _alter(context: CommandContext, action: c.AlterDatabase) -> Table | None:
    """Execute ALTER DATABASE.

    The language and the change log are set by separate requests.
    """
    name = name_of(context, action.name).lower()
    options = _options(context, action.options)
    if not name:  # in a request, an empty name would mean the home database
        raise not_found(name)
    if options.group is not None:
        raise changes.refused("To move a database, run: ALTER DATABASE name SET GROUP number")
    change = changes.AlterDatabase(
        name,
        read_only=action.read_only,
        memory_bytes_max=options.memory_bytes_max,
        fallback=options.fallback,
        past_seconds=options.past_seconds,
        past_bytes_max=options.past_bytes_max,
        nested_properties=options.nested_properties,
        dialect=options.dialect,
    )
    to_send: list[requests.Request] = []
    if action.language is not None:
        to_send.append(requests.SetLanguage(version=action.language, database=name))
    if options.capture is not None:
        to_send.append(_change_log_request({"mode": options.capture}, name))
    # The change is sent if it sets anything, or if there is no other request.
    if change != changes.AlterDatabase(name) or not (to_send or options.closed_schema is not None):
        to_send.insert(0, request_for(change))
    if options.closed_schema is not None:
        # Existing data may violate a closed schema, so this request is sent first. It is sent last
        # if the command also makes the database writable, since the database may be read-only until
        # then.
        position = len(to_send) if action.read_only is False else 0
        to_send.insert(position, _closing_request(name, options.closed_schema))

    def unless_missing(error: GraphError) -> None:
        if not (action.if_exists and error.code == codes.DATABASE_NOT_FOUND):
            raise error

    return await apply_change(context, to_send, unless_missing, _if_branch(name))


async def _change(context: CommandContext, action: c.Action) -> Table | None:
    change: Change
    match action:
        case c.StartDatabase(name) | c.StopDatabase(name):
            online = isinstance(action, c.StartDatabase)
            change = changes.AlterDatabase(name_of(context, name), online=online)
        case c.DropDatabase(name, if_exists, with_aliases):
            change = changes.DropDatabase(name_of(context, name), if_exists, with_aliases)
        case c.RenameDatabase(name, new_name):
            change = changes.RenameDatabase(name_of(context, name), name_of(context, new_name))
        case c.CreateAlias(name, target):
            names = name_of(context, name), name_of(context, target)
            change = changes.CreateAlias(*names, if_taken(action))
        case c.AlterAlias(name, target, if_exists):
            change = changes.AlterAlias(name_of(context, name), name_of(context, target), if_exists)
        case c.DropAlias(name, if_exists):
            change = changes.DropAlias(name_of(context, name), if_exists)
    return await apply_change(context, [request_for(change)], about=_if_branch(change.name))


def _if_branch(name: str) -> str | None:
    """Return ``name`` if it names a branch, and otherwise None.

    Only the parent's group has a branch's record, so requests about a branch must go there.
    """
    return name if SEPARATOR in name else None


def _change_log_request(change: dict[str, Any], database: str = "") -> requests.Request:
    packed = _PACKER.pack({**change, "branch": secrets.randbits(32)})
    return requests.ChangeLog(change=packed, database=database)


async def change_log(caller: Caller, change: dict[str, Any]) -> int:
    """Send the leader a ``ChangeLog`` request (``commit/cdc.py``); return its log index."""
    return (await caller.write_about(caller.database, _change_log_request(change))).index


async def _forward(
    context: CommandContext, action: c.BackupLog | c.RestoreDatabase | c.RestorePart
) -> Table:
    """Forward a command of backup or restore to the leader, with its parameters unchanged."""
    kind = requests.BackupLog if isinstance(action, c.BackupLog) else requests.Restore
    sent = context.step.statement
    statement = requests.Statement(context.step.command.name, sent.parameters, sent.dialect)
    reply = await context.caller.write_about(context.step.database, kind(statement=statement))
    fields, rows = value_of(reply) if reply.body else (["result"], [["done"]])
    return fields, rows


FUNCTIONS: Final[dict[type, Any]] = {
    c.CreateDatabase: _create,
    c.AlterDatabase: _alter,
    c.StartDatabase: _change,
    c.StopDatabase: _change,
    c.DropDatabase: _change,
    c.RenameDatabase: _change,
    c.CreateAlias: _change,
    c.AlterAlias: _change,
    c.DropAlias: _change,
    c.BackupLog: _forward,
    c.RestoreDatabase: _forward,
    c.RestorePart: _forward,
}
