"""The operations on a subscriber's replication slot that happen outside its sessions.

- ``slot_name`` derives the default name from the source's and the graph's databases.
- ``unfollow`` removes the slot, the publication and the stored position.
- ``LogMarker`` and ``wait_for_position`` wait until the graph has all commits of the source so far,
  for ``catch_up``.
"""

import hashlib
import re
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from typing import TYPE_CHECKING, Any, Final

from rayft.client.job_handle import JobHandle
from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.follow.errors import Interrupted
from rayft.transfer.follow.pgoutput import lsn_number, lsn_text
from rayft.transfer.follow.position import (
    StoredPosition,
    forget_position,
    stored_positions,
    transient_failures,
)
from rayft.transfer.follow.publication import drop_publication
from rayft.transfer.follow.replication import (
    Replication,
    connected,
    primary_of,
    source_errors,
)
from rayft.transfer.follow.reporting import forget_job
from rayft.transfer.sources.address import SourceAddress

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle

_SLOT: Final = re.compile(r"[a-z0-9_]{1,63}")  # PostgreSQL's rule
_POLL_SECONDS: Final = 0.02
_LOCK_SECONDS_MAX: Final = 3.0  # a subscriber that has just ended may still have its lock


def check_slot_name(given: str) -> None:
    if given and not _SLOT.fullmatch(given):
        raise FileProblem(f"{option('slot')} takes up to 63 small letters, digits and underscores")


def slot_name(address: SourceAddress, graph: JobHandle) -> str:
    """Derive a slot's name from the names of both databases. Raises ``FileProblem``."""
    ((target,),) = graph.run("CALL db.info() YIELD name", {})
    with closing(connected(primary_of(address))) as connection:
        name = f"rayft_{connection.info.dbname}_{target}"
    name = name if _SLOT.fullmatch(name) else _with_digest(name, name)
    second = second_slot_name(name, address)
    return second if second in stored_positions(graph) else name


def second_slot_name(name: str, address: SourceAddress) -> str:
    """Return the slot name for a source whose database has the same name as another one."""
    server = [address.parameters.get(one) for one in ("host", "port", "service")]
    return _with_digest(name, f"{name} {address.host} {server}")


def _with_digest(name: str, text: str) -> str:
    """Make a valid slot name from ``name``, which a hash of ``text`` keeps distinct."""
    digest = hashlib.sha256(text.encode()).hexdigest()[:8]
    return f"{re.sub('[^a-z0-9]', '_', name.lower())[:54]}_{digest}"


def unfollow(address: SourceAddress, given: str, graph: JobHandle | None) -> str:
    """Remove a slot, its publication, its job and the graph's position, and say what was done.

    Raises ``FileProblem``, for example while a subscriber runs.
    """
    check_slot_name(given)
    assert given or graph, "without the graph, callers need a name"
    slot = slot_name(address, graph) if graph and not given else given
    try:
        with source_errors(address), closing(Replication(address, slot)) as source:
            deadline = time.monotonic() + _LOCK_SECONDS_MAX
            while not source.lock():
                if time.monotonic() > deadline:
                    raise FileProblem(f"a subscriber is using the slot {slot}. Stop it first")
                time.sleep(_POLL_SECONDS)
            if had_slot := source.drop_slot():
                text = f"Removed the slot {slot}. The graph keeps its data"
            else:
                others = ", ".join(source.slots()) or "none"
                text = f"The source has no slot {slot}. The slots of its database are: {others}"
            if not drop_publication(source.sql, slot):
                text += f'. The owner of its publication can now run: DROP PUBLICATION "{slot}";'
            stored = stored_positions(graph).get(slot) if graph else None
            # With a derived slot name, the position may be that of another source, and then stays.
            if graph and stored and (given or had_slot or stored.address == str(address)):
                forget_position(graph, slot)
                forget_job(graph, slot)
            elif stored:
                text += (
                    f". The graph's position is that of {stored.address}; {option('slot')} "
                    "removes it"
                )
            elif graph:
                forget_job(graph, slot)
    except Interrupted as error:
        raise FileProblem(f"{error}. Try again") from None
    return text


class LogMarker:
    """A position after all of a source's commits so far. It has a connection until ``close``.

    The marker's own commit flushes the log. Only flushed log is streamed.
    """

    def __init__(self, address: SourceAddress, slot: str) -> None:
        """Write a message to the source's log, and note its position. Raises ``FileProblem``."""
        self._address = primary_of(address)
        self._slot = slot
        self._connection: Any = None
        try:
            query = "SELECT pg_logical_emit_message(true, 'rayft', '')::text"
            self.position = lsn_number(self._value(query))
        except Interrupted as error:
            raise FileProblem(str(error)) from None

    def close(self) -> None:
        if self._connection is not None:
            self._connection.close()
        self._connection = None

    def _value(self, query: str, *parameters: str) -> Any:
        with ExitStack() as on_failure, source_errors(self._address):
            on_failure.callback(self.close)
            if self._connection is None:
                self._connection = connected(self._address)
                self._connection.execute("SET synchronous_commit = local")
            (value,) = self._connection.execute(query, parameters).fetchone()
            on_failure.pop_all()
        return value

    def is_confirmed(self) -> bool:
        """Whether a subscriber has passed the marker in this log. Raises ``Interrupted``.

        The graph's position does not show that, because it may be one in a log that was lost.
        """
        query = (
            "SELECT EXISTS (SELECT FROM pg_replication_slots "
            "WHERE slot_name = %s AND confirmed_flush_lsn >= %s::pg_lsn)"
        )
        try:
            return bool(self._value(query, self._slot, lsn_text(self.position)))
        except FileProblem as problem:
            raise Interrupted(str(problem)) from None


def wait_for_position(
    graph: BaseHandle,
    position: int,
    slot: str,
    timeout: float,
    check: Callable[[], None],
    is_confirmed: Callable[[], bool] = lambda: True,
) -> StoredPosition:
    """Wait until a graph has a slot's commits up to ``position``. ``check`` may end the wait.

    Without ``slot``, the graph must have only one. Raises ``TimeoutError`` and ``FileProblem``.
    """
    deadline = time.monotonic() + timeout
    while True:
        try:
            was_confirmed = is_confirmed()
            stored = _position_of(graph, slot)
            if stored is None:
                state = "it follows no such slot"
            elif was_confirmed and stored.position >= position:
                return stored
            else:
                reached = stored.position
                state = f"it is at {lsn_text(reached)}" if reached else "it is being refreshed"
            state += ". Is a subscriber running?"
        except Interrupted as interruption:  # a failover
            state = str(interruption)
        check()
        if time.monotonic() > deadline:
            raise TimeoutError(
                f"the graph has not reached {lsn_text(position)} within {timeout:g} s: {state}"
            )
        time.sleep(_POLL_SECONDS)


@transient_failures()
def _position_of(graph: BaseHandle, slot: str) -> StoredPosition | None:
    found = stored_positions(graph)
    if not slot and len(found) > 1:
        raise FileProblem(f"the graph follows {', '.join(sorted(found))}: name one with slot=")
    return found.get(slot or min(found, default=""))
