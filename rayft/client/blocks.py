"""Detects ``db.query(...)`` inside a transaction's ``with`` block, where ``tx.query`` was meant.

A statement of a ``Transaction`` belongs to that transaction, and a statement of a handle commits by
itself. So in ``with db.transaction(): db.query(...)``, a write would
survive a rollback, and a read would miss the block's writes. While the body of a writing block
runs, one context variable names the block, and ``QueryRunner`` refuses such statements.

Tasks that the body starts inherit the variable, and may outlive the body. A block is therefore
ended by a flag, which all of those contexts see.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import Context, ContextVar, copy_context
from dataclasses import dataclass, field, replace
from typing import Final, Protocol

from rayft.bolt import status as codes
from rayft.client.errors import QueryError


class Writes(Protocol):
    """The view of a ``TransactionSession`` that tells whether and where it has written."""

    database: str | None  # the name under which it was begun
    written_database: str  # the name that the server has given for its writes, if any

    @property
    def has_written(self) -> bool: ...


@dataclass(eq=False)
class Block:
    """The body of a ``with`` block or of a managed function, in a transaction that may write."""

    owner: object  # the ``QueryRunner.family`` whose statements are checked
    session: Writes
    has_ended: bool = False
    # A forked child inherits the context, but would never see the block end.
    process: int = field(default_factory=os.getpid)

    def enter(self) -> None:
        """Put the calling context into this block, until ``has_ended`` is set."""
        _BLOCKS.set((*running_blocks(), self))


_BLOCKS: Final[ContextVar[tuple[Block, ...]]] = ContextVar("blocks", default=())


def running_blocks() -> tuple[Block, ...]:
    """Return the blocks whose bodies the calling context is in, with the innermost last."""
    if not (blocks := _BLOCKS.get()):
        return ()
    return tuple(one for one in blocks if not one.has_ended and one.process == os.getpid())


@contextmanager
def context_of_call() -> Iterator[Context]:
    """Yield a context for an awaited call, in which the caller's blocks last as long as the call.

    The call is checked in a thread, later. A body that ends meanwhile must not let it pass.
    """
    context = copy_context()
    copies = tuple(replace(one) for one in running_blocks())
    context.run(_BLOCKS.set, copies)
    try:
        yield context
    finally:
        for block in copies:
            block.has_ended = True


def refused_write(what: str) -> QueryError:
    """Return the error for a handle's write inside a block. ``what`` names the call."""
    return refusal(
        f"{what} would commit by itself, although it is inside a transaction's block. To write in "
        "the transaction, use the tx of `with db.transaction() as tx`, as in tx.query(...). To "
        "write outside it, use db.independent()."
    )


def refused_read(what: str) -> QueryError:
    """Return the error for a handle's read inside a block that has already written."""
    return refusal(
        f"{what} would run outside the transaction of its block, and miss what that has written. "
        "To run a statement in the transaction, use the tx of `with db.transaction() as tx`, as in "
        "tx.query(...). To run it outside, use db.independent()."
    )


def refusal(reason: str) -> QueryError:
    return QueryError(codes.FORBIDDEN_IN_TRANSACTION, f"{reason} Nothing was done.")
