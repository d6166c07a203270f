"""Names a follower's slot, removes it, and waits for a position."""

from __future__ import annotations

import hashlib
import re
import time
from collections.abc import Callable
from contextlib import closing
from typing import Final

from rayft.actors.tools.transfer.cluster import ImportTarget
from rayft.actors.tools.transfer.entities import FileProblem
from rayft.actors.tools.transfer.follow.errors import Interrupted
from rayft.actors.tools.transfer.follow.pgoutput import lsn_number, lsn_text
from rayft.actors.tools.transfer.follow.position import forget_position, stored_positions
from rayft.actors.tools.transfer.follow.publication import drop_publication
from rayft.actors.tools.transfer.follow.replication import Replication, connected, source_errors
from rayft.actors.tools.transfer.sources.address import SourceAddress

__all__ = ["mark_log", "slot_name", "unfollow", "wait_for_position"]

_SLOT: Final = re.compile(r"[a-z0-9_]{1,63}")  # PostgreSQL's rule
_POLL_SECONDS: Final = 0.02
_LOCK_SECONDS_MAX: Final = 3.0  # a follower that has just ended may still have its lock


def slot_name(given: str, address: SourceAddress, graph: ImportTarget | None) -> str:
    """Return ``given``, or else a name made of those of both databases. Raises ``FileProblem``."""
    if given:
        if not _SLOT.fullmatch(given):
            raise FileProblem("--slot takes up to 63 small letters, digits and underscores")
        return given
    assert graph is not None, "without the graph, callers need a name"
    ((target,),) = graph.run("CALL db.info() YIELD name", {})
    with closing(connected(address)) as connection:
        name = f"rayft_{connection.info.dbname}_{target}"
    if _SLOT.fullmatch(name):
        return name
    digest = hashlib.sha256(name.encode()).hexdigest()[:8]
    return f"{re.sub('[^a-z0-9]', '_', name.lower())[:54]}_{digest}"


def unfollow(address: SourceAddress, slot: str, graph: ImportTarget | None) -> str:
    """Remove a slot, its publication and the graph's position, and say what was done.

    Raises ``FileProblem``, for example while a follower runs.
    """
    try:
        with source_errors(address), closing(Replication(address, slot)) as source:
            deadline = time.monotonic() + _LOCK_SECONDS_MAX
            while not source.lock():
                if time.monotonic() > deadline:
                    raise FileProblem(f"a follower is using the slot {slot}. Stop it first")
                time.sleep(_POLL_SECONDS)
            if source.drop_slot():
                text = f"Removed the slot {slot}. The graph keeps its data"
            else:
                others = ", ".join(source.slots()) or "none"
                text = f"The source has no slot {slot}. The slots of its database are: {others}"
            if not drop_publication(source.sql, slot):
                text += f'. The owner of its publication can now run: DROP PUBLICATION "{slot}";'
            if graph is not None:
                forget_position(graph, slot)
    except Interrupted as error:
        raise FileProblem(f"{error}. Run the command again") from None
    return text


def mark_log(address: SourceAddress) -> int:
    """Return a position after all commits so far. Raises ``FileProblem``.

    The marker's own commit flushes the log. Only flushed log is streamed.
    """
    try:
        with source_errors(address), closing(connected(address)) as connection:
            connection.execute("SET synchronous_commit = local")
            query = "SELECT pg_logical_emit_message(true, 'rayft', '')::text"
            return lsn_number(connection.execute(query).fetchone()[0])
    except Interrupted as error:
        raise FileProblem(str(error)) from None


def wait_for_position(
    graph: ImportTarget, position: int, slot: str, timeout: float, check: Callable[[], None]
) -> None:
    """Wait until a graph has a slot's commits up to ``position``. ``check`` may end the wait.

    Without ``slot``, the graph must have only one. Raises ``TimeoutError`` and ``FileProblem``.
    """
    deadline = time.monotonic() + timeout
    while True:
        try:
            reached = _position_of(graph, slot)
            if reached is not None and reached >= position:
                return
            state = f"it is at {lsn_text(reached)}" if reached else "it is being refreshed"
            state = "it follows no such slot" if reached is None else state
            state += ". Is a follower running?"
        except Interrupted as interruption:  # a failover
            state = str(interruption)
        check()
        if time.monotonic() > deadline:
            raise TimeoutError(
                f"the graph has not reached {lsn_text(position)} within {timeout:g} s: {state}"
            )
        time.sleep(_POLL_SECONDS)


def _position_of(graph: ImportTarget, slot: str) -> int | None:
    found = stored_positions(graph)
    if not slot and len(found) > 1:
        raise FileProblem(f"the graph follows {', '.join(sorted(found))}: name one with slot=")
    return found.get(slot or min(found, default=""))
