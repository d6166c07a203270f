"""Lets the batches of a pipeline take turns if they have been conflicting with each other.

A statement runs before it locks. So if several writers send batches that overlap, each batch runs
once in vain, and again when it has its locks. After such a repetition, the next runs of the same
statement first lock a key that stands for the statement itself, and so run only once.

Only the first statement of a transaction takes a turn. It holds no other lock while it waits, so
turns cause no deadlock. Turns end by themselves, and begin again at the next repetition.
"""

from __future__ import annotations

from rayft.actors.database.execution.context import RequestContext, Unanswered
from rayft.graph.storage.writes.conflict_keys import ConflictKeys, hashed

__all__ = ["Turns"]

# A statement with fewer keys is cheap to run again.
KEYS_MIN = 32
# The number of runs that take turns after one repetition.
RUNS_MAX = 64
# The number of statements that take turns at one time.
STATEMENTS_MAX = 64


class Turns:
    """Knows which statements take turns.

    Threads share it without a lock: a lost update only changes how long the turns last.
    """

    def __init__(self) -> None:
        self._runs_left: dict[object, int] = {}

    def note_repetition(self, context: RequestContext, write: Unanswered) -> None:
        """Record that a transaction's first statement must run again after a conflict."""
        if len(write.entities) + len(write.unique) >= KEYS_MIN:
            if len(self._runs_left) >= STATEMENTS_MAX:
                self._runs_left.clear()
            self._runs_left[_statement(context)] = RUNS_MAX

    def note_turn(self, context: RequestContext) -> None:
        """Count a run that takes its turn."""
        statement = _statement(context)
        if (left := self._runs_left.pop(statement, 0)) > 1:
            self._runs_left[statement] = left - 1

    def keys(self, context: RequestContext) -> ConflictKeys:
        """The lock that stands for a statement's turn; empty if it takes none."""
        transaction = context.transaction
        if not self._runs_left or transaction is None or transaction.statements:
            return set()
        statement = _statement(context)
        return hashed([(repr(statement), [b""])]) if statement in self._runs_left else set()


def _statement(context: RequestContext) -> tuple[int, int]:
    """Identify a statement, whatever its literals are, without keeping its plans alive."""
    return context.database.record.number, id(context.prepared and context.prepared.shape)
