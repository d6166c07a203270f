"""The methods of ``Database`` that show the cluster's servers, and change its membership.

Each one runs a single administration statement, such as SHOW SERVERS or ADD SERVER.
"""

from __future__ import annotations

import ast
from typing import Any

from rayft.client.awaitable_methods import awaitable
from rayft.client.handle_result import Record, Result
from rayft.client.query_runner import QueryOptions, QueryRunner
from rayft.graph.cypher.syntax import commands as c


class ServerMethods:
    """The mixin of ``Database`` for inspecting and changing the cluster's servers."""

    _runner: QueryRunner

    def _ask(self, statement: str, *, read: bool = False) -> Result:
        return self._runner.run(statement, {}, QueryOptions(read))

    def storage_info(self) -> list[Record]:
        """Return the rows of SHOW STORAGE INFO: a server id, an item and its value."""
        return self._ask("SHOW STORAGE INFO").all()

    def raft_info(self) -> list[dict[str, Any]]:
        """Return the role, term, leader and log indexes of each server that answers."""
        rows = self._ask("CALL rayft.handle.servers()", read=True)
        return [ast.literal_eval(row["status"]) for row in rows]

    def servers(self) -> list[Record]:
        """Return the rows of SHOW SERVERS: one record for each server, as the leader sees it."""
        return self._ask("SHOW SERVERS").all()

    def add_server(
        self, server_id: int, address: str, *, learner: bool = False, witness: bool = False
    ) -> str:
        """Add a waiting server at ``address`` (host:rpc_port), and return a message.

        A server waits if it was started with ``--join``. It votes as soon as it has caught up;
        ``servers`` shows its progress. A ``learner`` never votes. A ``witness`` votes and keeps the
        log, but holds no graph.

        Like all membership changes, this raises ``QueryError`` on failure. The error's ``outcome``
        is "not done" if the change was refused, and "unknown" if the leader was lost meanwhile.
        """
        return self._changed(c.AddServer(server_id, address, learner, witness))

    def remove_server(self, server_id: int) -> str:
        """Remove a server from the cluster permanently. Its id cannot be used again."""
        return self._changed(c.RemoveServer(server_id))

    def replace_server(
        self, old_id: int, server_id: int, address: str, *, witness: bool = False
    ) -> str:
        """Replace the server ``old_id``, which may be dead, by a waiting server at ``address``."""
        return self._changed(c.ReplaceServer(old_id, server_id, address, witness))

    def promote_server(self, server_id: int) -> str:
        """Make a learner a voter."""
        return self._changed(c.PromoteServer(server_id))

    def demote_server(self, server_id: int) -> str:
        """Make a voter a learner, which receives the log and does not vote."""
        return self._changed(c.DemoteServer(server_id))

    def transfer_leadership(self, server_id: int = 0) -> str:
        """Make another server the leader; by default the one whose log is most up to date."""
        return self._changed(c.TransferTo(server_id))

    def _changed(self, statement: c.ServerAction) -> str:
        """Run a statement that changes the membership, and return its message."""
        assert not isinstance(statement, c.ShowServers)
        return str(self._ask(str(statement)).single()["result"])

    astorage_info = awaitable(storage_info)
    araft_info = awaitable(raft_info)
    aservers = awaitable(servers)
    aadd_server = awaitable(add_server)
    aremove_server = awaitable(remove_server)
    areplace_server = awaitable(replace_server)
    apromote_server = awaitable(promote_server)
    ademote_server = awaitable(demote_server)
    atransfer_leadership = awaitable(transfer_leadership)
