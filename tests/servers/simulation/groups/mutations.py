"""Known bugs of moves and of revocations in several groups, for ``../mutations.py``."""

from contextlib import suppress

from pytest import MonkeyPatch

from rayft.actors.database.execution.database import ServerDatabase
from rayft.actors.database.execution.responder import Responder
from rayft.actors.database.gateway.cluster import caller, moving
from rayft.actors.database.groups import copies
from rayft.actors.database.moves import protocol
from rayft.actors.database.moves.protocol import Advance, MoveStage
from rayft.actors.database.rpc import requests
from rayft.actors.database.state_machine import commands
from rayft.actors.database.state_machine.moving.arrivals import Arrivals
from rayft.actors.database.state_machine.moving.mover import Mover
from rayft.actors.database.state_machine.outcomes import NameTable
from rayft.actors.database.state_machine.replica import Replica
from rayft.graph.errors import GraphError

__all__ = ["PATCHES"]


def frozen_database_takes_writes(patch: MonkeyPatch) -> None:
    """a source goes on writing while the last blocks are copied"""
    patch.setattr(ServerDatabase, "is_frozen", False)


def served_before_left(patch: MonkeyPatch) -> None:
    """a target serves as soon as it has all blocks"""
    ask = moving.MoveDriver._ask

    async def ask_(self, group, step):
        if step == Advance(step.move, MoveStage.LEFT):
            await ask(self, step.move.target, Advance(step.move, MoveStage.SERVING))
        return await ask(self, group, step)

    patch.setattr(moving.MoveDriver, "_ask", ask_)


def left_after_kept(patch: MonkeyPatch) -> None:
    """a move goes on after its source has given the writes back"""
    patch.setitem(protocol._FOLLOWS, MoveStage.LEFT, (MoveStage.FROZEN, MoveStage.KEPT))
    patch.setattr(moving, "_DECIDED", set(moving._DECIDED) - {MoveStage.KEPT})


def kept_after_left(patch: MonkeyPatch) -> None:
    """a move is given up after its source has let go of the database"""
    patch.setitem(
        protocol._FOLLOWS, MoveStage.KEPT, (MoveStage.COPYING, MoveStage.FROZEN, MoveStage.LEFT)
    )


def frozen_for_ever(patch: MonkeyPatch) -> None:
    """only a gateway gives a frozen database its writes back"""
    patch.setattr(Mover, "sweep", lambda *_, **__: None)


def stage_not_in_checkpoint(patch: MonkeyPatch) -> None:
    """a server that starts from a checkpoint has forgotten the stage of its move"""
    restore = Replica.restore

    def restore_(self, meta, roots):
        restore(self, meta, roots)
        self.databases.transit = None

    patch.setattr(Replica, "restore", restore_)


def blocks_not_in_checkpoint(patch: MonkeyPatch) -> None:
    """a server that starts from a checkpoint lacks the blocks that had arrived"""
    patch.setattr(Arrivals, "restore", lambda *_: None)


def keys_stay_behind(patch: MonkeyPatch) -> None:
    """the ids that clients gave their writes do not move"""
    patch.setattr(NameTable, "take", lambda *_, **__: None)


def revocation_needed_by_nobody(patch: MonkeyPatch) -> None:
    """the loss of a role counts as a change for which no group is awaited"""
    patch.setattr(copies, "_revokes", lambda *_: False)


def silent_group_counts_as_told(patch: MonkeyPatch) -> None:
    """a revocation is acknowledged when a group has not answered in time"""
    publish = caller.publish

    async def publish_(*arguments):
        with suppress(GraphError):
            await publish(*arguments)

    patch.setattr(caller, "publish", publish_)


def repeated_revocation_not_awaited(patch: MonkeyPatch) -> None:
    """a revocation that the first group has already is acknowledged at once"""
    patch.setattr(commands, "awaiting", lambda _: b"")


def recovered_revocation_not_published(patch: MonkeyPatch) -> None:
    """a revocation is not published if only the next leader could say that it was committed"""
    name = Responder._name_awaited

    def name_(self, request, reply):
        if not isinstance(request, requests.Outcome):
            name(self, request, reply)

    patch.setattr(Responder, "_name_awaited", name_)


PATCHES = (
    frozen_database_takes_writes,
    served_before_left,
    left_after_kept,
    kept_after_left,
    frozen_for_ever,
    stage_not_in_checkpoint,
    blocks_not_in_checkpoint,
    keys_stay_behind,
    revocation_needed_by_nobody,
    silent_group_counts_as_told,
    repeated_revocation_not_awaited,
    recovered_revocation_not_published,
)
