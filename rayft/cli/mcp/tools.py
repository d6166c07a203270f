"""The tools that ``rayft mcp`` gives an AI agent: read the schema, run a query, and search.

Each tool works on one database or branch, and returns a text of limited size (``answers.py``).

The database enforces the agent's rights (``rights.py``). USE and commands are refused here already,
so that no statement changes the state of a connection. Reads are sent in read access mode, so the
database refuses whatever would write.
"""

import json
from collections.abc import Callable, Mapping
from contextlib import nullcontext
from dataclasses import replace
from typing import Any, Final

from rayft.actors.base.errors import RayftError
from rayft.actors.database.statements.classification import Invalid, classify, use_clauses
from rayft.bolt import status as codes
from rayft.cli.mcp.answers import AnswerLimits
from rayft.cli.mcp.branch_updates import BranchUpdates
from rayft.cli.mcp.rights import NO_GRANTS, Grants, confine
from rayft.cli.mcp.search import Search
from rayft.client.display.summaries import note_line, plan_text
from rayft.client.errors import QueryError
from rayft.client.handle_result import Record
from rayft.handle.database import Database

_CONFINED: Final = (
    "These tools run queries in one database, each in its own transaction. They take no USE, and "
    "no commands about branches, databases, users, servers or transactions. Nothing was done. Ask "
    "a person for that."
)


class AgentTools:
    """The tools of one session, in ``branch`` of ``db`` if that is given. Threads may share them.

    The methods raise ``RayftError``.
    """

    def __init__(
        self,
        db: Database,
        branch: str | None,
        limits: AnswerLimits,
        timeout: float,
        grants: Grants = NO_GRANTS,
    ) -> None:
        self._parent = db
        self._branch = branch
        self.limits = limits
        self.timeout = timeout
        self._grants = grants
        self.db = confine(db.use(db.name), grants) if branch is None else self._open_branch(branch)
        self._updates = None if branch is None else BranchUpdates(db, self.db.name or "", timeout)

    def _open_branch(self, name: str) -> Database:
        try:
            return confine(self._parent.branch(name), self._grants)
        except QueryError as error:
            if error.code != codes.EXISTING_DATABASE:
                raise
        return confine(self._parent.open_branch(name), self._grants)

    def answer(self, tool: Callable[[], str]) -> str:
        """Call a tool, and bound its answer. A branch that a person has dropped is made anew."""
        try:
            with self._updates.call() if self._updates else nullcontext("") as note:
                ending = f"\n{note}" if note else ""
                limits = replace(self.limits, bytes_max=self.limits.bytes_max - len(ending))
                return limits.bounded(tool()) + ending
        except QueryError as error:
            if self._branch is None or error.code != codes.DATABASE_NOT_FOUND:
                raise
            if self._has_branch(self._branch):  # the statement has named another database
                raise
        self.db = self._open_branch(self._branch)
        raise RayftError(
            "The branch was dropped, with any changes that were not merged. It now begins anew "
            "from the database. Repeat the call if it still applies."
        )

    def _has_branch(self, name: str) -> bool:
        try:
            self._parent.open_branch(name)
        except QueryError as error:
            if error.code != codes.DATABASE_NOT_FOUND:
                raise
            return False
        return True

    def schema(self) -> str:
        return str(self.db.schema())

    def query(self, text: str, parameters: Mapping[str, Any] | None, *, writes: bool) -> str:
        command = classify(text)
        if command is not None and isinstance(command.action, Invalid):
            raise QueryError(command.action.error.code, command.action.error.message)
        if command is not None or use_clauses(text) is not None:
            raise RayftError(_CONFINED)
        result = self.db.query(text, parameters, read=not writes, timeout=self.timeout)
        lines = [self.limits.table(map(Record.json_data, result))]
        if writes:
            result.consume()
            lines.append(f"Committed: {json.dumps(result.summary.get('stats', {}))}")
        lines += map(note_line, result.summary.get("notifications", ()))
        return "\n".join(filter(None, [*lines, plan_text(result.summary)]))

    def search(self, text: str, limit: int) -> str:
        if not (words := text.split()) or limit < 1:
            raise RayftError("Give at least one word, and a limit of at least 1.")
        limits = replace(self.limits, rows_max=min(limit, self.limits.rows_max))
        search = Search(self.db, words, limits.rows_max + 1, self.timeout)
        table = limits.table(limits.shortened(search.hits(), words))
        return "\n".join(filter(None, [table, search.note()]))
