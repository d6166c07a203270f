"""Known bugs of locks and read refreshing, for the table in ``mutations.py``."""

from typing import Any

from pytest import MonkeyPatch as Patch

from rayft.actors.database.execution.context import OpenTransaction
from rayft.actors.database.execution.isolation import recording, refreshing
from rayft.actors.database.execution.isolation.locks import WriteLocks
from rayft.actors.database.execution.isolation.recording import Recording
from rayft.actors.database.state_machine.commit.writer import Writer


def later_statements_do_not_wait(patch: Patch) -> None:
    """only the first statement of a transaction waits for locks"""
    lock = refreshing._lock
    patch.setattr(refreshing, "_lock", lambda one, *rest: bool(one.statements) or lock(one, *rest))


def unique_keys_not_locked(patch: Patch) -> None:
    """two transactions MERGE one key side by side"""
    patch.setattr(recording, "unique_keys", lambda *_: set())


def autocommit_ignores_locks(patch: Patch) -> None:
    """an autocommit write changes what an open transaction has locked"""
    patch.setattr(WriteLocks, "block_autocommit", lambda *_: False)


def proposed_writes_not_awaited(patch: Patch) -> None:
    """a statement is answered while a write of its entities is being replicated"""
    patch.setattr(Writer, "defer", lambda _, task: task())


def deadlocks_not_found(patch: Patch) -> None:
    """transactions wait for each other until their time is up"""
    patch.setattr(WriteLocks, "_refuse_deadlock", lambda *_: None)


def snapshot_moves_without_a_run(patch: Patch) -> None:
    """a transaction takes the newer version, and keeps what it wrote on the older one"""
    patch.setattr(Recording, "move_to", lambda *_, **__: True)


def move_draws_new_ids(patch: Patch) -> None:
    """statements that run again get other ids"""

    def take(self: Any, of_nodes: bool, count: int, new: Any) -> Any:
        return new(count)

    patch.setattr(recording._Inputs, "_take", take)


def moves_ahead_without_a_run(patch: Patch) -> None:
    """a transaction takes the proposed version, and keeps what it wrote on the committed one"""
    patch.setattr(Recording, "move_unchanged", lambda *_: True)


def proposed_snapshot_is_read(patch: Patch) -> None:
    """a transaction that has moved ahead runs its next statement at once"""
    patch.setattr(refreshing.Refresher, "await_snapshot", lambda *_: True)


def undone_snapshot_is_kept(patch: Patch) -> None:
    """a transaction commits what it has built on a write that was undone"""
    patch.setattr(OpenTransaction, "check_not_undone", lambda _: None)


PATCHES = (
    later_statements_do_not_wait,
    unique_keys_not_locked,
    autocommit_ignores_locks,
    proposed_writes_not_awaited,
    deadlocks_not_found,
    snapshot_moves_without_a_run,
    move_draws_new_ids,
    moves_ahead_without_a_run,
    proposed_snapshot_is_read,
    undone_snapshot_is_kept,
)
