"""Defines a read-only interface to a server's position in the log and its Raft role."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Protocol

from rayft.actors.raft.ready import SoftState

if TYPE_CHECKING:
    from rayft.actors.database.execution.database import ServerDatabase
    from rayft.actors.database.state_machine.replica import Speculation


class Progress(Protocol):
    """The fields of a ``Replica`` that say how far the log is applied, and who leads."""

    @property
    def applied_index(self) -> int: ...

    @property
    def format(self) -> int:
        """The format in force for the next entries."""

    @property
    def soft_state(self) -> SoftState: ...

    @property
    def leading_term(self) -> int:
        """The term in which this server may execute writes, or 0."""

    @property
    def pending(self) -> Sequence[Speculation]:
        """This leader's uncommitted proposals, the oldest first."""

    def unchanged_since(self, database: ServerDatabase) -> int:
        """A log index after which a database has not been written."""

    def leads_in(self, term: int) -> bool:
        """Whether this server may execute a request that was sent to the leader of ``term``."""
