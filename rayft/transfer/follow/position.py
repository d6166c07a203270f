"""Stores a subscriber's position in PostgreSQL's log in the graph, and fences its writes.

The position is a property of a ``RayftImport`` node. Every transaction of a subscriber begins by
replacing the fencing token on that node, and goes on only if the node still has the token of the
subscriber's previous transaction. So the position is committed with the changes. A subscriber that
another one has replaced, or whose graph was restored, can write nothing.

``FencedGraph`` is the subscriber's handle to the graph. A session calls ``claim`` once, and then
writes each batch in a ``writing`` block, in which ``store`` sets the new position. A *slot* is
PostgreSQL's replication slot, whose name also identifies the node.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final
from uuid import uuid4

from rayft.bolt import status as codes
from rayft.client.errors import NotReachable, QueryError
from rayft.client.job_handle import JobHandle, is_transient
from rayft.graph.cypher.syntax.literals import shown
from rayft.graph.errors import code_of
from rayft.option_spelling import either, option
from rayft.transfer.entities import FileProblem
from rayft.transfer.follow.errors import Interrupted

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle
    from rayft.client.transaction import Transaction

_NODE: Final = "(p:RayftImport {import: $slot, phase: 4})"
# Triggers skip the node only if it has the keys that ``graph/library/triggers/events.py`` lists,
# also on servers of earlier releases. So the fields of ``StoredPosition`` have these keys.
_KEYS: Final = {
    "position": "position",
    "digest": "digest",
    "history": "history",
    "address": "files",
    "last_commit": "done",
    "applied": "made",
    "owns": "owns",
    "dead_letter_rows": "found",
    "dead_letter_count": "count",
    "dead_letter_names": "reason",
}
_CLAIM: Final = f"""
MERGE {_NODE}
SET p.token = $token, p.position = coalesce(p.position, 0), p.files = coalesce(p.files, $address)
RETURN properties(p)
"""
# There may be several such nodes, because a user who may not see the node has made another one.
_FENCE: Final = f"MATCH {_NODE} WHERE p.token = $token SET p += $values RETURN count(p) > 0"
_HOLDS: Final = f"MATCH {_NODE} WHERE p.token = $token RETURN count(p) > 0"
_FORGET: Final = f"MATCH {_NODE} DELETE p"
_ALL: Final = """
MATCH (p:RayftImport {phase: 4})
RETURN p.import, p {.position, .files, .owns, .count, .reason}
"""
_REPLACED: Final = "the graph was restored, or another subscriber has taken over"
# A refresh is one transaction up to this size. An id in a list counts with ``_ID_BYTES``.
_REFRESH_BYTES_MAX: Final = 8 * 2**20
_ID_BYTES: Final = 80


@dataclass(frozen=True, slots=True)
class StoredPosition:
    """The properties of the node that stores a subscriber's position."""

    position: int = 0  # 0 until a refresh has ended
    digest: str = ""  # identifies the mapping and the tables' definitions
    history: str = ""  # identifies the source's log; empty before the first import has ended
    address: str = ""  # the source's, without secrets
    last_commit: str = ""  # see ``history.py``
    applied: bytes = b""  # the encoded ``AppliedMapping``
    owns: Sequence[str] = ()  # the patterns of the nodes and relationships that the tables fill
    dead_letter_rows: int = 0  # with references, but without tables
    dead_letter_count: int = 0
    dead_letter_names: Sequence[str] = ()


def _stored(properties: Mapping[str, Any]) -> StoredPosition:
    values = {name: properties.get(key) for name, key in _KEYS.items()}
    return StoredPosition(**{name: value for name, value in values.items() if value is not None})


def stored_positions(graph: JobHandle | BaseHandle) -> dict[str, StoredPosition]:
    """Return the stored position of each slot that a graph follows."""
    return {slot: _stored(properties) for slot, properties in graph.run(_ALL, {})}


def forget_position(graph: JobHandle, slot: str) -> None:
    graph.run(_FORGET, {"slot": slot})


class FencedGraph(JobHandle):
    """A subscriber's handle to the graph, whose writes check the fencing token.

    A transient failure is raised as ``Interrupted``.

    ``run`` treats a statement as a write if it has an idempotency key. A write needs a ``writing``
    block. Other statements do not see that block's uncommitted writes.
    """

    def __init__(self, target: JobHandle, slot: str, check_stop: Callable[[], None]) -> None:
        self._target = target
        self._reader: Transaction | None = None
        self._slot = slot
        self.check_stop = check_stop
        # The fencing token as the open transaction has set it, and as it was last committed.
        self._token = self._committed_token = ""
        self._stack = ExitStack()
        self._transaction: Transaction | None = None
        self._bytes = 0  # the estimated size of the open transaction
        self._is_atomic = True

    def claim(self, address: str) -> StoredPosition:
        """Fence off all earlier subscribers of the slot, and return their last position."""
        self._committed_token = uuid4().hex
        parameters = {"slot": self._slot, "token": self._committed_token, "address": address}
        stored = _stored(self.run(_CLAIM, parameters)[0][0])
        if stored_positions(self).get(self._slot) is None:
            raise FileProblem(
                "this user may not read the node that has the subscriber's position. Give one of "
                "its roles the privilege: GRANT MATCH {*} ON GRAPH ... NODES RayftImport TO ..."
            )
        return stored

    def has_claim(self) -> bool:
        return self.run(_HOLDS, {"slot": self._slot, "token": self._committed_token}) == [[True]]

    def forget(self) -> None:
        with transient_failures():
            forget_position(self._target, self._slot)

    def check_claim(self) -> None:
        """Raise ``Interrupted`` if the graph no longer has this subscriber's token."""
        if not self.has_claim():
            raise Interrupted(_REPLACED)

    def check_not_followed(self, owned: Sequence[str]) -> None:
        """Raise ``FileProblem`` if another slot is followed into one of these labels or types."""
        for slot, stored in stored_positions(self).items():
            if slot != self._slot and (shared := set(owned).intersection(stored.owns)):
                raise FileProblem(
                    f"{min(shared)} is followed already, through the slot {slot}. Continue that "
                    f"with {option('slot', slot)}, or end it with "
                    f"{either(command='--unfollow', python='unfollow()')}. If this graph is only "
                    f"a copy, run: MATCH (p:RayftImport {{import: {shown(slot)}}}) DELETE p"
                )

    def run(self, text: str, parameters: dict[str, Any], name: str = "") -> list[list[Any]]:
        self.check_stop()
        with transient_failures():
            # ``name`` is the idempotency key, so a statement without one is a read.
            if not name:
                if self._reader is None:
                    return self._target.run(text, parameters)
                return [row.values() for row in self._reader._run(text, parameters)]
            # In a block that need not be atomic, commit a large transaction and begin another.
            if self._bytes > _REFRESH_BYTES_MAX and not self._is_atomic:
                self._transaction = None
                self._bytes = 0
                self._stack.close()
                self._committed_token = self._token
            self._bytes += sum(map(_size, parameters.values()))
            transaction = self._transaction or self._fence({})
            return [row.values() for row in transaction._run(text, parameters)]

    def count_written(self, entities: int) -> None:
        """Add the entities that a statement has changed to the size of its transaction."""
        self._bytes += entities * _ID_BYTES

    @contextmanager
    def reading(self) -> Iterator[None]:
        """Put a block's reads into one transaction, so the leader confirms its role only once.

        That is not the transaction of the writes, where they could conflict with other writers.
        """
        try:
            with transient_failures(), self._target.db.independent().transaction() as self._reader:
                yield
        finally:
            self._reader = None

    @contextmanager
    def writing(self, *, is_atomic: bool = True) -> Iterator[None]:
        """Put the writes of a block into one transaction, or into several if they are large."""
        self._transaction = None
        self._bytes = 0
        self._is_atomic = is_atomic
        self._token = self._committed_token
        with transient_failures(), self._stack:
            yield
        self._committed_token = self._token

    def store(self, **values: Any) -> None:
        """Set fields of the ``StoredPosition``, within a ``writing`` block."""
        with transient_failures():
            self._fence({_KEYS[name]: value for name, value in values.items()})

    def _fence(self, values: dict[str, Any]) -> Transaction:
        """Replace the token and store ``values``, in the open transaction or a new one."""
        if self._transaction is None:
            self._transaction = self._stack.enter_context(
                self._target.db.independent().transaction()
            )
        values = {**values, "token": uuid4().hex}
        parameters = {"slot": self._slot, "token": self._token, "values": values}
        if not self._transaction._run(_FENCE, parameters).single()[0]:
            raise Interrupted(_REPLACED)
        self._token = values["token"]
        return self._transaction


def _size(parameter: Any) -> int:
    """Estimate the bytes of a parameter, which is a byte string or else counts as a list of ids."""
    return len(parameter) * (1 if isinstance(parameter, bytes) else _ID_BYTES)


@contextmanager
def transient_failures() -> Iterator[None]:
    """Convert the transient errors of the graph within a block to ``Interrupted``."""
    try:
        yield
    except (NotReachable, QueryError) as error:
        if not (is_transient(error) or code_of(error) == codes.TRANSACTION_TIMED_OUT):
            raise
        raise Interrupted(f"the graph: {error}") from None
