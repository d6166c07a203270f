"""Tracks a server's damaged blocks, and the intact copies that it has obtained of them.

Blocks never change. So a good copy stays in memory, where it answers the reads of the damaged
place, until the next checkpoint has written it to a new file.

A damaged block is first in ``Damage.missing``. If its repair fails, it is also in ``lost``. Once
there is a good copy, ``mend`` moves it to ``copies``. The ``Keeper`` decides what happens to a read
meanwhile.
"""

from collections.abc import Callable
from typing import NoReturn

from rayft.actors.base.errors import DAMAGED, DirectoryRefused
from rayft.bolt.status import DATABASE_UNAVAILABLE
from rayft.graph.errors import CorruptionError


class DamageError(CorruptionError):
    """Data cannot be read, because this server's copy is damaged."""

    graph: int | None = None  # the number of the graph that a checkpoint could not write


class UnderRepair(DamageError):
    """Damage that another server's copy may repair. The error is transient, so drivers retry."""

    code = DATABASE_UNAVAILABLE


class Keeper:
    """The policy for handling damaged blocks in a data directory. Any thread may call it.

    This default repairs nothing, and refuses the directory. A server overrides it.
    """

    may_lack_blocks = False  # if True, a missing block fails only the work that needs it

    def on_damage(self, what: str) -> NoReturn:
        """Raise an error or end the process, for damage that no copy of a block can repair."""
        raise DirectoryRefused(f"{what}. {DAMAGED}")

    def on_missing(self, name: bytes, what: str) -> NoReturn:
        """Fail the read of a block that has no good copy."""
        if self.may_lack_blocks:
            raise DamageError(what)
        self.on_damage(what)

    def on_rot(self, what: str) -> None:
        """Handle a block that was found corrupted after its mapped bytes were already in use."""

    def offer(self, name: bytes, data: Callable[[], bytes]) -> None:
        """Use a block uploaded by a restore to repair its stored copy, if that is damaged."""

    def error_of(self, database: int) -> DamageError:
        """The error for a request to a database that is suspended because of damage."""
        return DamageError("This database is damaged.")

    def may_have_last_copy(self) -> bool:
        """Whether this server may hold the only good copy of some data.

        If so, it refuses a checkpoint from another server that lacks a database or a block.
        """
        return False

    def holds_log(self) -> bool:
        """Whether the whole log is needed, to bring the good copy of another server up to date."""
        return False


class Damage:
    """A server's damaged blocks and their intact copies, keyed by block name. Thread-safe."""

    def __init__(self, keeper: Keeper) -> None:
        self.keeper = keeper
        # The blocks without a good copy, with a description of the damage.
        self.missing: dict[bytes, str] = {}
        self.lost: set[bytes] = set()  # the missing blocks whose repair has failed
        # Good copies that no checkpoint has written yet.
        self.copies: dict[bytes, bytes | memoryview] = {}

    def mend(self, name: bytes, data: bytes | memoryview) -> None:
        """Keep an intact copy of a damaged block, which then no longer counts as missing."""
        self.copies[name] = data
        self.forget(name)

    def forget(self, name: bytes) -> None:
        self.missing.pop(name, None)
        self.lost.discard(name)


def placeholder(name: bytes, size: int) -> bytes:
    """The bytes that stand for a lost block in a checkpoint that is sent to another server."""
    return (name * (size // len(name) + 1))[:size]
