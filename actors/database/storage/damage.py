"""The blocks that a server has found damaged, and the good copies that it has got of them.

Files are never changed. So a good copy stays in memory, where it answers the reads of the damaged
place, until the next checkpoint has written it to a new file.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NoReturn, TypeAlias

from rayft.bolt.status import DATABASE_UNAVAILABLE
from rayft.graph.errors import CorruptionError

__all__ = ["Damage", "DamageError", "OnDamage", "UnderRepair", "placeholder", "raise_damage"]

# Is told what is damaged. It raises an error, or ends the process.
OnDamage: TypeAlias = Callable[[str], NoReturn]


class DamageError(CorruptionError):
    """Data cannot be read, because this server's copy is damaged."""

    graph: int | None = None  # the number of the graph that a checkpoint could not write


class UnderRepair(DamageError):
    """Another server may have a good copy, so drivers try again."""

    code = DATABASE_UNAVAILABLE


class Damage:
    """A server's damaged blocks, by their names. Any thread may use it.

    ``on_damage`` is told of damage that no copy of a block can repair, and by default of all other.
    """

    def __init__(self, on_damage: OnDamage) -> None:
        self.on_damage = on_damage
        self.on_missing: Callable[[bytes, str], NoReturn] = lambda _, what: on_damage(what)
        # Is told of a block that went bad after its mapped bytes were handed out.
        self.on_rot: Callable[[str], None] = lambda _: None
        # Whether this server must not take a checkpoint that lacks a database or a block.
        self.may_have_last_copy: Callable[[], bool] = lambda: False
        # Whether the whole log is needed, to bring the good copy of another server up to date.
        self.holds_log: Callable[[], bool] = lambda: False
        self.missing: dict[bytes, str] = {}  # those without a good copy, with what is wrong
        self.lost: set[bytes] = set()  # those of them that a repair has failed for
        self.copies: dict[bytes, bytes | memoryview] = {}  # that no checkpoint has written yet

    def mend(self, name: bytes, data: bytes | memoryview) -> None:
        """Take the verified bytes of a damaged block."""
        self.copies[name] = data
        self.forget(name)

    def forget(self, name: bytes) -> None:
        self.missing.pop(name, None)
        self.lost.discard(name)


def raise_damage(name: bytes, what: str) -> NoReturn:
    """The ``on_missing`` of a store that nobody repairs, and whose user goes on."""
    raise DamageError(what)


def placeholder(name: bytes, size: int) -> bytes:
    """The bytes that stand for a lost block in a checkpoint that is sent to another server."""
    return (name * (size // len(name) + 1))[:size]
