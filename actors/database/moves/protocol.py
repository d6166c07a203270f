"""The protocol by which a database moves from one Raft group to another (``DESIGN.md``).

A gateway drives the move (``gateway/cluster/moving.py``). It sends the steps that are defined here,
which take the source and the target group through the stages of ``MoveStage``.

Each group keeps its last move in its own log, as a ``Transit``. Any step may come twice, late, or
from several gateways. It takes effect only if ``next_transit`` allows that.
"""

from enum import Enum
from typing import Final

from msgspec import Struct

from rayft.actors.database.databases.catalog import Move


class MoveStage(Enum):
    """The stage that a database move has reached in its source or target group."""

    COPYING = "copying"  # both groups begin here
    FROZEN = "frozen"  # the source takes no writes
    LEFT = "left"  # the source has given the database up: the move's commit point
    KEPT = "kept"  # the source has aborted the move, which is final
    READY = "ready"  # the target has all blocks of the frozen state
    SERVING = "serving"  # the target holds the database
    DISCARDED = "discarded"  # the target has discarded the blocks
    OVER = "over"  # the group has gone on to a later move


_FOLLOWS: Final = {
    MoveStage.FROZEN: (MoveStage.COPYING,),
    MoveStage.LEFT: (MoveStage.FROZEN,),
    MoveStage.KEPT: (MoveStage.COPYING, MoveStage.FROZEN),
    MoveStage.READY: (MoveStage.COPYING,),
    MoveStage.SERVING: (MoveStage.READY,),
    MoveStage.DISCARDED: (MoveStage.COPYING, MoveStage.READY),
}


class Transit(Struct, frozen=True):
    """The state of a group's last database move.

    From the stage READY on, ``top`` is the name of the block that lists all copied graphs.
    """

    move: Move
    stage: MoveStage
    top: bytes = b""


class _MoveStepBase(Struct, frozen=True, tag=True):
    """The fields that all steps of a database move have."""

    move: Move


class Look(_MoveStepBase, frozen=True):
    """Request a group's stage in a move. The target also lists the blocks that it has."""


class Fetch(_MoveStepBase, frozen=True):
    """Ask the source for the next batch of blocks of a copy.

    Piece 0 starts a new copy, which skips the ``known`` blocks.
    """

    copy: int
    piece: int
    known: bytes = b""
    target_format: int = 0  # the format of the target group's log, which 0.13.0 checks


class Store(_MoveStepBase, frozen=True):
    """Request that the target group commit a batch of blocks to its log."""

    blocks: bytes


class Advance(_MoveStepBase, frozen=True):
    """Have a group advance to ``stage``, if that may follow the group's current stage."""

    stage: MoveStage
    top: bytes = b""


Step = Look | Fetch | Store | Advance


class MoveAnswer(Struct, frozen=True, omit_defaults=True):
    """The reply to a step of a move: the group's stage afterwards, and any requested data."""

    stage: MoveStage
    obstacle: str = ""  # why the step must be sent again a little later
    data: bytes = b""  # blocks, or their names
    ends_round: bool = False  # all blocks of one state of the database have been sent
    top: bytes = b""  # the name of the top block; set only once the frozen state has been sent
    format: int = 0  # the format of the group's log; set in the answer to ``Look``


def stage_of(transit: Transit | None, move: Move) -> MoveStage:
    """The stage of ``move`` in a group whose last logged move is ``transit``.

    A group runs one move at a time, in ascending order of ids, so a lower id is already over.
    """
    if transit is None or transit.move.id < move.id:
        return MoveStage.COPYING
    return transit.stage if transit.move.id == move.id else MoveStage.OVER


def next_transit(transit: Transit | None, step: Advance) -> Transit | None:
    """The new move state that a group must log for ``step``; None if it is repeated or late."""
    if stage_of(transit, step.move) not in _FOLLOWS.get(step.stage, ()):
        return None
    top = transit.top if transit is not None and step.stage is MoveStage.SERVING else step.top
    return Transit(step.move, step.stage, top)
