"""Defines ``Write``: the changes that a request wants to commit, and how to validate them.

``intake.py`` builds a ``Write`` for each request, and ``pipeline.py`` accepts or refuses it.
Building one changes no shared state.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from msgspec import Struct

from rayft.actors.database.execution.context import RequestContext
from rayft.graph.authorization.privileges import Restrictions
from rayft.graph.engine import Result
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.writes.conflict_keys import ConflictKeys, conflict_keys, unique_keys

if TYPE_CHECKING:
    from rayft.graph.branches.assignments import Assignments


class WritePart(Struct):
    """A write set with its conflict keys and, once computed, its unique keys and its encoding."""

    write_set: WriteSet
    entities: ConflictKeys
    unique: ConflictKeys | None = None
    encoded: bytes = b""
    # Whether the write set has before-images of the newest graph already, as a long write's may.
    is_captured: bool = False

    @staticmethod
    def of(write_set: WriteSet, before: Root, encoded: bytes = b"") -> WritePart:
        return WritePart(
            write_set, conflict_keys(write_set), unique_keys(before, write_set), encoded
        )

    def unique_keys(self, before: Root) -> ConflictKeys:
        return unique_keys(before, self.write_set) if self.unique is None else self.unique


class Write(Struct):
    """Write sets that are committed together, with the context needed to validate them."""

    # The author named in captured changes; None if the write sets enter the change log unchanged.
    author: RequestContext | None
    parts: Sequence[WritePart] = ()
    # A fork of the newest graph with the parts applied and checked, if somebody has made one.
    applied: Root | None = None
    results: Sequence[Result] = ()  # the results of the write's autocommit statements
    # The database version that the write has read, for the conflict check. None if the parts are
    # known to be valid on the newest graph.
    snapshot: int | None = None
    # Set once triggers have fired: the transaction's conflict keys without those of its triggers.
    # Only these keys are checked against ``snapshot``.
    own_keys: ConflictKeys | None = None
    # The author's access restrictions to enforce; None if they were enforced as the write ran.
    restrictions: Restrictions | None = None
    # Whether to wait for long writes that read what this write changes. If False, those are
    # restarted.
    waits_for_long_writes: bool = False
    # Whether to wait for locks on this write's keys. If False, the locks' holders conflict at
    # COMMIT.
    waits_for_locks: bool = False
    # Whether to wait for the retries that guard what this write changes (``isolation/locks.py``).
    waits_for_guards: bool = False
    # Whether the request may run again as a long write, if its write set is large enough to stage.
    may_become_long: bool = False
    # The requests that the database's history names as authors, if they are not just ``author``.
    authors: Sequence[RequestContext] = ()
    # The values that a merge wants and that the parent already has, as in ``BranchMerge``.
    confirmed: Assignments | None = None
    is_revert: bool = False

    @property
    def is_transaction(self) -> bool:
        """Whether this is a client transaction's single write set, with rights already checked."""
        is_plain = len(self.parts) == 1 and self.restrictions is None
        return is_plain and self.author is not None and self.author.transaction is not None
