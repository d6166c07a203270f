"""The grammar of the commands about servers.

::

    SHOW SERVERS                                     SHOW INSTANCES
    ADD SERVER 4 AT '10.0.0.4:7001'                  ADD COORDINATOR 4 WITH CONFIG {...}
            [AS LEARNER | AS WITNESS]                REGISTER INSTANCE instance_4 WITH CONFIG {...}
    REMOVE SERVER 2                                  REMOVE COORDINATOR 2
                                                     UNREGISTER INSTANCE instance_2
    REPLACE SERVER 2 BY 4 AT '10.0.0.4:7001' [AS WITNESS]
    PROMOTE SERVER 5    DEMOTE SERVER 5    RESTART SERVER 2
    SET SERVER 2 TO LEADER                           SET INSTANCE instance_2 TO MAIN
                                                     YIELD LEADERSHIP
    SHOW GROUPS    CREATE GROUP [ON SERVERS 4, 5, 6]    DROP GROUP 2 [IF EXISTS] [FORCE]
    [DRYRUN] REALLOCATE DATABASES    [DRYRUN] DEALLOCATE DATABASES FROM GROUP 2
    ENABLE GROUP 2    SHOW MOVES
    SHOW RAFT INFO    SHOW STORAGE INFO    SHOW VERSION
    SHOW QUERY STATISTICS    RESET QUERY STATISTICS

Memgraph's spellings stand on the right. The number at the end of an instance's name is the server's
id. Its address is ``coordinator_server`` of the configuration, or else ``management_server``.

A function that takes a ``reader`` (``reader.py``) parses what follows the keywords of one ``Form``,
and returns the *action* that the gateway will run. The table at the end pairs keywords with these
functions.
"""

from collections.abc import Callable
from typing import Final

from rayft.graph.cypher.parser.commands.reader import CommandReader, Form
from rayft.graph.cypher.syntax import commands as c


def _server_id(reader: CommandReader) -> int:
    """Parse a server id: a number, or a Memgraph instance name such as ``instance_2``."""
    if reader.keywords[-1] != "INSTANCE":
        server_id = reader.integer("a server id")
    else:
        name = reader.dashed_name()
        digits = name[len(name.rstrip("0123456789")) :] if isinstance(name, str) else ""
        if not 1 <= len(digits) <= 9:
            reader.error("The name must end in a number, which is used as the server's id")
        server_id = int(digits)
    if not server_id:
        reader.error("0 is not a server id: ids count from 1")
    return server_id


def _add(reader: CommandReader) -> c.Action:
    server_id = _server_id(reader)
    reader.expect("AT")
    address = reader.string()
    kind = reader.expect("LEARNER", "WITNESS") if reader.accept("AS") else ""
    return c.AddServer(server_id, address, kind == "LEARNER", kind == "WITNESS")


def _add_with_config(reader: CommandReader) -> c.Action:
    def entry() -> tuple[str, str]:
        key = reader.string()
        reader.expect(":")
        return key, reader.string()

    server_id = _server_id(reader)
    reader.expect("WITH CONFIG {")
    config = dict(reader.list_of(entry))
    reader.expect("}")
    address = config.get("coordinator_server") or config.get("management_server")
    if address is None:
        reader.error("The configuration has neither coordinator_server nor management_server")
    return c.AddServer(server_id, address)


def _replace(reader: CommandReader) -> c.Action:
    old_id = _server_id(reader)
    reader.expect("BY")
    server_id = _server_id(reader)
    if old_id == server_id:
        reader.error("The new server needs an id of its own, one that was never used")
    reader.expect("AT")
    return c.ReplaceServer(old_id, server_id, reader.string(), reader.accept("AS WITNESS"))


def _transfer(reader: CommandReader) -> c.Action:
    server_id = _server_id(reader)
    reader.expect("TO")
    reader.expect("MAIN" if reader.keywords[-1] == "INSTANCE" else "LEADER")
    return c.TransferTo(server_id)


def _create_group(reader: CommandReader) -> c.Action:
    if not reader.accept("ON"):
        return c.CreateGroup()
    reader.expect("SERVERS", "SERVER")
    return c.CreateGroup(reader.list_of(lambda: _server_id(reader)))


def _drop_group(reader: CommandReader) -> c.Action:
    number = reader.integer("the number of a group")
    return c.DropGroup(number, reader.accept("IF EXISTS"), reader.accept("FORCE"))


def _enable_group(reader: CommandReader) -> c.Action:
    return c.EnableGroup(reader.integer("the number of a group"))


def _reallocate(reader: CommandReader) -> c.Action:
    return c.ReallocateDatabases(None, reader.keywords[0] == "DRYRUN")


def _deallocate(reader: CommandReader) -> c.Action:
    if not reader.accept("FROM GROUP"):
        reader.error("Databases belong to groups. To take a server out, write REMOVE SERVER 2")
    group = reader.integer("the number of a group")
    return c.ReallocateDatabases(group, reader.keywords[0] == "DRYRUN")


def _with_id(action: Callable[[int], c.Action]) -> Callable[[CommandReader], c.Action]:
    return lambda reader: action(_server_id(reader))


def _information(action: c.Action) -> Callable[[CommandReader], c.Action]:
    def read(reader: CommandReader) -> c.Action:
        reader.accept("ON CURRENT DATABASE")
        return action

    return read


SERVER_FORMS: Final = (
    Form("SHOW SERVERS|INSTANCES", lambda _: c.ShowServers()),
    Form("ADD SERVER", _add, "ADD SERVER 4 AT '10.0.0.4:7001' [AS LEARNER | AS WITNESS]"),
    Form(
        "ADD COORDINATOR",
        _add_with_config,
        'ADD COORDINATOR 4 WITH CONFIG {"coordinator_server": "10.0.0.4:7001"}',
    ),
    Form(
        "REGISTER INSTANCE",
        _add_with_config,
        'REGISTER INSTANCE instance_4 WITH CONFIG {"management_server": "10.0.0.4:7001"}',
    ),
    Form("REMOVE SERVER|COORDINATOR", _with_id(c.RemoveServer), "REMOVE SERVER 2"),
    Form("UNREGISTER INSTANCE", _with_id(c.RemoveServer), "UNREGISTER INSTANCE instance_2"),
    Form("REPLACE SERVER", _replace, "REPLACE SERVER 2 BY 4 AT '10.0.0.4:7001' [AS WITNESS]"),
    Form("PROMOTE SERVER", _with_id(c.PromoteServer), "PROMOTE SERVER 5"),
    Form("DEMOTE SERVER", _with_id(c.DemoteServer), "DEMOTE SERVER 5"),
    Form("RESTART SERVER", _with_id(c.RestartServer), "RESTART SERVER 2"),
    Form("SET SERVER", _transfer, "SET SERVER 2 TO LEADER"),
    Form("SET INSTANCE", _transfer, "SET INSTANCE instance_2 TO MAIN"),
    Form("YIELD LEADERSHIP", lambda _: c.TransferTo(0)),
    Form("SHOW GROUPS", lambda _: c.ShowGroups()),
    Form("CREATE GROUP", _create_group, "CREATE GROUP [ON SERVERS 4, 5, 6]"),
    Form("DROP GROUP", _drop_group, "DROP GROUP 2 [IF EXISTS] [FORCE]"),
    Form("ENABLE GROUP", _enable_group, "ENABLE GROUP 2"),
    Form("[DRYRUN] REALLOCATE DATABASE|DATABASES", _reallocate, "[DRYRUN] REALLOCATE DATABASES"),
    Form(
        "[DRYRUN] DEALLOCATE DATABASE|DATABASES",
        _deallocate,
        "[DRYRUN] DEALLOCATE DATABASES FROM GROUP 2",
    ),
    Form("SHOW MOVES", lambda _: c.ShowMoves()),
    Form("SHOW RAFT INFO", _information(c.ShowRaftInfo())),
    Form("SHOW STORAGE INFO", _information(c.ShowStorageInfo())),
    Form("SHOW VERSION", _information(c.ShowVersion())),
    Form("SHOW QUERY STATISTICS", lambda _: c.ShowQueryStatistics()),
    Form("RESET QUERY STATISTICS", lambda _: c.ResetQueryStatistics()),
)
