"""The interfaces of the workers of a parallel read. The caller owns the threads and processes.

The statement's own thread puts morsels into a queue, and takes them out again when they are done. A
worker may always hand a morsel back undone, and then the statement's thread runs it. So no failure
of a worker changes an answer, and errors arise only in that thread.

A *morsel* is a part of the read: its plan, run for one range of the ids that the first scan gives.
"""

from collections.abc import Sequence
from typing import Any, Protocol


class Morsel(Protocol):
    """One morsel of a read. At most one of ``run`` and ``finish`` is called, in any thread."""

    def run(self, worker: str) -> None:
        """Run the morsel in this process. One ``worker`` runs one morsel at a time."""

    def task(self) -> bytes:
        """Serialize the morsel for another process (``graph/cypher/statements/remote_morsels.py``).

        Raises ``GraphError`` or ``ValueError`` if one of the statement's values cannot be sent.
        """

    def finish(self, worker: str, outcome: bytes) -> None:
        """Accept the result from another process. It is empty if the task was not completed."""


class MorselQueue(Protocol):
    """Hands the morsels of one parallel read to the workers. Used by one thread at a time."""

    @property
    def size(self) -> int:
        """How many morsels can run at a time. It may fall to 0, and rise again."""

    def put(self, morsel: Morsel) -> None: ...

    def take(self, timeout_seconds: float) -> Sequence[Morsel]:
        """Return the morsels handed back since the last call, waiting for one if there are none."""

    def close(self) -> None:
        """Cancel the outstanding morsels, without waiting for them to stop."""


class Workers(Protocol):
    """The pool of threads or processes that runs the morsels of all parallel reads."""

    def thread_seconds(self) -> float:
        """The processor time of the calling thread."""

    def open(self, owner: Any, root: object, *, is_asked: bool) -> MorselQueue:
        """Open a queue for a statement that reads ``root``. ``owner`` is ``QueryLimits.owner``.

        ``is_asked``: the statement has ``runtime=parallel``.
        """
