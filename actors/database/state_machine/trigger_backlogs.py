"""Makes the leader execute the queued runs, or *backlogs*, of AFTER COMMIT triggers.

Each trigger with a backlog has one write in progress (``own_writes.py``), which executes all due
runs in order. So a slow or failing trigger delays no other one. Nothing is kept here that a new
leader would need: the backlogs are in the graph.
"""

from collections.abc import Callable
from functools import partial

from rayft.actors.base import limits
from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.databases.stalls import Cause
from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.rpc.requests import Begin, Statement
from rayft.actors.database.state_machine.commit.trigger_users import TriggerUsers
from rayft.actors.database.state_machine.own_writes import OwnWrites
from rayft.actors.database.state_machine.progress import Progress
from rayft.graph.cypher.syntax.literals import literal
from rayft.graph.engine import Result
from rayft.graph.errors import CorruptionError, GraphError


@confined_to(MACHINE)
class TriggerBacklogs:
    """Starts the writes that execute queued trigger runs."""

    def __init__(
        self,
        progress: Progress,
        databases: Databases,
        own_writes: OwnWrites,
        users: TriggerUsers,
        clock: Callable[[], float],
    ) -> None:
        self._progress = progress
        self._databases = databases
        self._clock = clock
        self._users = users
        self._own_writes = own_writes
        self._running: set[tuple[ServerDatabase, str]] = set()
        # The time of the next retry for each trigger that has failed.
        self._retry_at: dict[tuple[ServerDatabase, str], float] = {}

    def run_pending(self) -> None:
        """Start a write for each trigger with committed, queued runs and no write in progress."""
        backlogged = self._databases.backlogged
        if not (backlogged and self._progress.leading_term):
            return
        now = self._clock()
        self._retry_at = {key: until for key, until in self._retry_at.items() if until > now}
        for database in list(backlogged):
            if database.takes_writes and not database.is_suspended:
                self._start_writes(database)

    def _start_writes(self, database: ServerDatabase) -> None:
        try:
            root = database.view()
        except CorruptionError:  # another component repairs or suspends the database
            return
        self._databases.note_backlog(database, root)
        if not root.changes.following:
            for name, trigger in root.triggers.by_name.items():
                key = database, name
                if not trigger.backlog or key in self._running or key in self._retry_at:
                    continue
                has_waited = database.stalls.mark(Cause.NO_USER, name) == trigger.dequeued
                # The user is still missing, so a retry would only add a useless log entry.
                if has_waited and self._users.obstacle(database, trigger):
                    self._retry_at[key] = self._clock() + limits.TRIGGER_RETRY_SECONDS
                else:
                    self._running.add(key)
                    # The text is for SHOW TRANSACTIONS. The pipeline runs the trigger in its place.
                    request = Begin(statement=Statement(f"RETURN {literal(name)} AS trigger"))
                    self._own_writes.start(
                        database, request, {}, partial(self._on_write_ended, key), name
                    )

    def _on_write_ended(
        self, key: tuple[ServerDatabase, str], outcome: Result | GraphError | None
    ) -> None:
        self._running.remove(key)
        if not isinstance(outcome, Result):
            self._retry_at[key] = self._clock() + limits.TRIGGER_RETRY_SECONDS
