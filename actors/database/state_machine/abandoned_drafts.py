"""Drops the half-written GDS projections (*drafts*) that no running statement will finish.

Nobody sees such a draft (``graph/gds/split_changes.py``), but it takes memory on all servers.
"""

from math import inf

from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.open_transactions import OpenTransactions
from rayft.actors.database.rpc.requests import Begin, Statement
from rayft.actors.database.state_machine.own_writes import OwnWrites
from rayft.graph.engine import Result
from rayft.graph.errors import GraphError
from rayft.graph.storage.projections.catalog import DRAFT_OWNER

_DROP = "CALL gds.graph.drop($names, false, '', $owner)"
# A drop that has failed is repeated after this time.
_RETRY_SECONDS = 10.0


@confined_to(MACHINE)
class AbandonedDrafts:
    """Finds abandoned drafts in the open databases, and drops them by one write at a time."""

    def __init__(
        self, databases: Databases, transactions: OpenTransactions, own_writes: OwnWrites
    ) -> None:
        self._databases = databases
        self._transactions = transactions
        self._own_writes = own_writes
        self._next_at = 0.0

    def sweep(self, now: float) -> None:
        """Start a drop if one is due. Only a leader may call this."""
        if now < self._next_at:
            return

        def then(outcome: Result | GraphError | None) -> None:
            self._next_at = 0.0 if isinstance(outcome, Result) else now + _RETRY_SECONDS

        for database in list(self._databases.open):
            is_base = database.record.number < 0  # the base of a branch never changes
            if is_base or not database.is_available or database.is_frozen:
                continue
            names = [draft.name for draft in database.head.projections.drafts]
            if names and not any(
                one.database is database and one.is_split and one.running
                for one in self._transactions.all()
            ):
                # No other drop starts until ``then`` has been called.
                self._next_at = inf
                request = Begin(statement=Statement(_DROP))
                parameters = {"names": names, "owner": DRAFT_OWNER}
                self._own_writes.start(database, request, parameters, then)
                return
