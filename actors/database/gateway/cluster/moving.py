"""Drives the moves of databases between groups, and copies their blocks (``moves/DESIGN.md``).

A driver keeps no state that another gateway would need. It asks the source and the target for their
stages, and continues from there. So a gateway may die at any step, and several gateways may work on
one move.

The *source* is the group that has the database, and the *target* is the one that gets it. The usual
order is: copy the blocks in rounds, FROZEN (the source blocks writes), a last round, READY (the
target has everything), LEFT (the source commits the move), SERVING (the target takes over). A move
that fails ends with KEPT at the source and DISCARDED at the target. An answer's *obstacle* is the
reason for which a group postpones a step.
"""

import asyncio
from collections.abc import Iterator
from contextlib import suppress
from itertools import count
from math import inf
from typing import Final

from msgspec import msgpack

from rayft.actors.base.logs import log
from rayft.actors.base.pace import Pace
from rayft.actors.database.databases.catalog import FIRST_GROUP, Move
from rayft.actors.database.gateway.cluster import publishing
from rayft.actors.database.gateway.cluster.caller import Caller
from rayft.actors.database.gateway.cluster.group_survey import database_sizes
from rayft.actors.database.gateway.cluster.publishing import (
    FAILURES,
    change_groups,
    publish,
    read_catalog,
    read_status,
)
from rayft.actors.database.gateway.cluster.rounds import seconds_to_round
from rayft.actors.database.moves.protocol import (
    Advance,
    Fetch,
    Look,
    MoveAnswer,
    MoveStage,
    Step,
    Store,
)
from rayft.actors.database.moves.queue import EndMove, FailMove
from rayft.actors.database.moves.rounds import Rounds
from rayft.actors.database.moves.space import needed_bytes, shortage
from rayft.actors.database.rpc.requests import MoveStep
from rayft.graph.errors import GraphError

# The timeout of a step, which is enough for several elections.
STEP_SECONDS = 15.0
# How long a step is retried while a group postpones it, for example for lack of memory.
OBSTACLE_SECONDS = 60.0
_PAUSE_SECONDS: Final = 0.02
# The number of attempts before a move is given up. Each resumes where the previous one stopped.
_ATTEMPTS: Final = 4
# How long the driver retries freezing the source database (blocking its writes). After that, it
# copies the new writes before it tries again.
_FREEZE_SECONDS: Final = 1.0
# The limit on the pieces in one ``Store``.
_JOINED_PIECES_MAX: Final = 4
# The stages in which the outcome of a move is final.
_DECIDED: Final = (
    MoveStage.LEFT,
    MoveStage.KEPT,
    MoveStage.SERVING,
    MoveStage.DISCARDED,
    MoveStage.OVER,
)


class _Decided(Exception):  # no error: the source's stage says how the move ends
    """No further attempt can change the outcome of the move."""


class MoveDriver:
    """Drives one move. Its methods raise one of ``FAILURES`` if a group does not answer."""

    def __init__(self, caller: Caller, move: Move) -> None:
        self._caller = caller.as_cluster(FIRST_GROUP)
        self._move = move
        self._clock = caller.view.clock
        # The reason that is recorded if the move fails.
        self._problem = "Its writes had to wait for too long during the move"

    async def run(self) -> None:
        """Move the database if possible, and then remove the move from the catalog."""
        move = self._move
        for _ in range(0 if move.failure else _ATTEMPTS):
            try:
                with suppress(_Decided):
                    await self._hand_over()
                break
            except FAILURES as error:
                self._problem = error.message if isinstance(error, GraphError) else str(error)
                log.warning("a move was interrupted", database=move.database, reason=self._problem)
                if self._caller.view.serving_leader not in (0, self._caller.view.home):
                    return  # the new leader's gateway continues the move
        await self.end(self._problem)

    async def end(self, reason: str) -> None:
        """Abort the move unless the database has already left its source, and then end the move.

        The target serves the database if it has left the source, and otherwise discards its copy.
        """
        move = self._move
        stage = MoveStage.KEPT
        if not move.failure:
            stage = (await self._ask(move.source, Advance(move, MoveStage.KEPT))).stage
        if stage is MoveStage.LEFT:
            await self._ask(move.target, Advance(move, MoveStage.SERVING))
        elif stage is MoveStage.KEPT:
            await change_groups(self._caller, FailMove(move.id, reason))
            await self._ask(move.target, Advance(move, MoveStage.DISCARDED))
        else:
            return
        await change_groups(self._caller, EndMove(move.id))
        log.info("a move has ended", database=move.database, target=move.target, stage=stage.value)

    async def serve_if_left(self) -> None:
        """Have the target serve the database if it has already left its source.

        Only the source and the target need to be available for this.
        """
        move = self._move
        if (await self._ask(move.source, Look(move))).stage is MoveStage.LEFT:
            await self._ask(move.target, Advance(move, MoveStage.SERVING))

    async def has_moved_without(self, lost: int) -> bool:
        """Decide whether the database counts as moved, when its source or its target is ``lost``.

        Only the surviving group is asked.
        """
        move = self._move
        if lost == move.source:
            return (await self._ask(move.target, Look(move))).stage is MoveStage.SERVING
        return (await self._ask(move.source, Advance(move, MoveStage.KEPT))).stage is MoveStage.LEFT

    async def _check_room(self) -> None:
        """Raise ``_Decided`` if the database does not fit into the target."""
        move = self._move
        in_group = self._caller.in_group
        sizes = await database_sizes(in_group(move.source), [move.database])
        room = (await read_status(in_group(move.target))).room_bytes
        if reason := shortage(move.target, needed_bytes(sizes.get(move.database, 0)), room):
            self._problem = reason
            raise _Decided

    async def _hand_over(self) -> None:
        """Copy the database unless the target is READY, and have the source log LEFT."""
        move = self._move
        await self._step(move.source, Look(move))
        if (found := await self._step(move.target, Look(move))).stage is not MoveStage.READY:
            if not found.data:
                await self._check_room()
            # The target must first have the database's record, and all earlier revocations of
            # rights.
            await publish(self._caller, (move.source, move.target), STEP_SECONDS)
            await self._step(move.target, Advance(move, MoveStage.READY, await self._copy(found)))
        await self._step(move.source, Advance(move, MoveStage.LEFT))

    async def _copy(self, target: MoveAnswer) -> bytes:
        """Copy the database's blocks to the target in rounds, and return its top block.

        Each round copies what has changed meanwhile. Writes are blocked for the last round.
        """
        move, rounds = self._move, Rounds(self._clock())
        # A number that identifies this attempt. The first ``Fetch`` says what the target has.
        copy = self._caller.view.key ^ self._caller.router.delivery.new_id()
        fetches = (Fetch(move, copy, n, b"" if n else target.data, target.format) for n in count())
        deadline = inf
        while True:
            piece = await self._copy_round(fetches, rounds)
            if piece.top:
                return piece.top
            obstacle = "It changes faster than it can be copied"
            if rounds.should_freeze(self._clock()):
                freeze = Advance(move, MoveStage.FROZEN)
                obstacle = (await self._repeat(move.source, freeze, _FREEZE_SECONDS)).obstacle
            if obstacle and self._clock() > deadline:
                raise GraphError(obstacle)
            # The time limit for freezing begins after the first round.
            deadline = min(deadline, self._clock() + OBSTACLE_SECONDS)
            rounds.begin_next(self._clock())

    async def _copy_round(self, fetches: Iterator[Fetch], rounds: Rounds) -> MoveAnswer:
        """Copy the pieces of one round, and return the last one.

        The target must get the blocks in order, so one ``Store`` is under way at a time. Meanwhile
        the next pieces are fetched. Several go into one ``Store`` if the groups are far away.
        """
        pace = Pace(_JOINED_PIECES_MAX)
        storing = None
        blocks: list[bytes] = []
        try:
            while True:
                piece = await self._step(self._move.source, next(fetches))
                is_last = piece.ends_round or bool(piece.top)
                if piece.data:
                    blocks.append(piece.data)
                    rounds.add_piece()
                if storing and (is_last or storing.done() or len(blocks) >= pace.scale):
                    await storing
                    storing = None
                if is_last:
                    await self._store(blocks, pace)
                    return piece
                if blocks and storing is None:
                    storing = asyncio.create_task(self._store(blocks, pace))
                    blocks = []
        finally:
            if storing is not None:
                storing.cancel()
                await asyncio.gather(storing, return_exceptions=True)

    async def _store(self, blocks: list[bytes], pace: Pace) -> None:
        if blocks:
            started = self._clock()
            await self._step(self._move.target, Store(self._move, b"".join(blocks)))
            pace.note(self._clock() - started)

    async def _step(self, group: int, step: Step) -> MoveAnswer:
        """Retry a step until the group no longer postpones it. Raises ``_Decided``."""
        answer = await self._repeat(group, step, OBSTACLE_SECONDS)
        if answer.obstacle:
            raise GraphError(answer.obstacle)
        return answer

    async def _repeat(self, group: int, step: Step, seconds: float) -> MoveAnswer:
        """Retry a step for up to ``seconds`` while the group postpones it. Raises ``_Decided``."""
        deadline = self._clock() + seconds
        while (answer := await self._ask(group, step)).obstacle and self._clock() <= deadline:
            await asyncio.sleep(_PAUSE_SECONDS * (10 if isinstance(step, Store) else 1))
        if answer.stage in _DECIDED:
            raise _Decided
        return answer

    async def _ask(self, group: int, step: Step) -> MoveAnswer:
        request = MoveStep(step=msgpack.encode(step), timeout_ms=int(1000 * STEP_SECONDS))
        try:
            reply = await self._caller.in_group(group).write(request)
        except GraphError:
            raise
        except FAILURES:
            raise GraphError(f"No leader of group {group} has answered") from None
        return msgpack.decode(reply.body, type=MoveAnswer)


async def keep_moving(caller: Caller) -> None:
    """Drive the moves whenever this gateway's server leads the first group.

    While the first group has no leader, the gateway on the host of a target's leader steps in. It
    has the target serve each database that has already left its source.
    """
    view, running = caller.view, dict[int, asyncio.Task[None]]()

    async def drive(move: Move) -> None:
        try:
            await MoveDriver(caller, move).run()
        except FAILURES:
            await asyncio.sleep(publishing.ROUND_SECONDS)

    async def look() -> None:
        if view.serving_leader == view.home:
            for move in (await read_catalog(caller)).moves:
                if move.id and move.id not in running:
                    running[move.id] = asyncio.create_task(drive(move))
        if not view.serving_leader:
            for own in map(caller.in_group, caller.groups()):
                if own.view.serving_leader == view.home:
                    for move in (await read_status(own)).catalog.moves:
                        if move.id and move.target == own.group:
                            await MoveDriver(caller, move).serve_if_left()

    try:
        while True:
            seconds = seconds_to_round(publishing.ROUND_SECONDS)
            if running:
                first = asyncio.FIRST_COMPLETED
                await asyncio.wait(running.values(), timeout=seconds, return_when=first)
                running = {move: task for move, task in running.items() if not task.done()}
            else:
                await asyncio.sleep(seconds)
            if caller.router.locator.has_groups:
                with suppress(*FAILURES):
                    await look()
    finally:
        for task in running.values():
            task.cancel()
