"""One state of a replica's copy, with the proof of its freshness. It does no I/O.

Times are readings of ``server_clock``, which never steps and keeps running while the host is
suspended.
"""

from math import inf
from typing import Final

from msgspec import Struct, structs

from rayft.actors.base.bookmarks import INDEXES_PER_GROUP
from rayft.actors.database.readers.heap_indexes import drop_search_indexes
from rayft.actors.database.rpc.replica_messages import CommitsFound, EngineSettings, LogPosition
from rayft.actors.database.state_machine.pending_write_sets import apply_logged
from rayft.graph.errors import GraphError
from rayft.graph.storage.store import Root

# The share of the leader's waiting time that counts, since its clock may run faster than ours.
_WAITED_SHARE: Final = 0.99


class CopyOutdated(Exception):
    """The leader's commits cannot bring a copy up to date, so a new one is needed."""


class Copy(Struct, frozen=True, eq=False):
    """An immutable graph, which has every commit that was acknowledged before ``proven_at``."""

    root: Root
    position: LogPosition  # the next request asks for the commits after this position
    database: str
    group: int
    settings: EngineSettings
    image_index: int = 0  # the log index at which the copy was made; ``position`` may be before it
    proven_at: float = -inf
    time_of_day_ns: int = 0  # the leader's time of day in the answer that has brought the proof
    received_at: float = 0.0  # when that answer arrived

    @property
    def index(self) -> int:
        """The log index up to which the graph has all commits."""
        return max(self.position.index, self.image_index)

    @property
    def bookmark(self) -> int:
        """The bookmark of this state, as an integer."""
        return self.group * INDEXES_PER_GROUP + self.index

    def cluster_time_ns(self, now: float) -> int:
        """The leader's time of day at ``now``, in whole microseconds as on a server.

        It counts from the answer's arrival, so that a delayed request cannot put it in the future.
        """
        return self.time_of_day_ns + 1_000 * int((now - self.received_at) * 1_000_000)

    def advanced(self, answer: CommitsFound, sent_at: float, round_trip: float = 0.0) -> Copy:
        """Return the state after an answer to a request that was sent at ``sent_at`` or later.

        The answer has arrived ``round_trip`` seconds after ``sent_at``. The request may have named
        an earlier position of this copy. Raises ``CopyOutdated``.
        """
        if answer.position is None:
            raise CopyOutdated("the cluster's log does not continue this copy")
        copy = self
        if answer.position.index > self.position.index:
            copy = structs.replace(self, root=self._applied(answer), position=answer.position)
        elif _is_renewal(answer.position, self.position):
            copy = structs.replace(self, position=answer.position)
        if not answer.is_complete:
            return copy
        counts = copy.root.node_count, copy.root.relationship_count
        if copy.index == answer.index and counts != (answer.nodes, answer.relationships):
            raise CopyOutdated("the copy differs from the leader's graph")
        proven_at = sent_at + _WAITED_SHARE * answer.waited_seconds
        if answer.index >= self.index:
            copy = structs.replace(copy, database=answer.database, settings=answer.settings)
        if proven_at <= self.proven_at:
            return copy
        return structs.replace(
            copy,
            proven_at=proven_at,
            time_of_day_ns=answer.time_of_day_ns,
            received_at=sent_at + round_trip,
        )

    def _applied(self, answer: CommitsFound) -> Root:
        new = (commit for commit in answer.commits if commit.index > self.index)
        write_sets = [write_set for commit in new for write_set in commit.write_sets]
        if not write_sets:
            return self.root
        root = self.root.fork()
        try:
            apply_logged(root, write_sets)
        except GraphError as error:
            raise CopyOutdated(f"a commit cannot be applied: {error.message}") from error
        drop_search_indexes(root)
        # The engine caches a graph's rough size only for a root that has changed nothing itself.
        return root.fork()


def _is_renewal(new: LogPosition, old: LogPosition) -> bool:
    """Whether the leader has signed the same position again, for a token that lasts longer."""
    return new.index == old.index and new.expires_ms > old.expires_ms
