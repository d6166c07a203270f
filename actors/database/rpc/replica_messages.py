"""What an embedded replica and its cluster tell each other (``rayft/client/replica/DESIGN.md``).

The messages travel as MessagePack, inside a Bolt value. A receiver skips unknown fields.
"""

import unicodedata
from functools import cache
from typing import Annotated

from msgspec import Meta, Struct

from rayft.actors.base.formats import installed_version
from rayft.actors.base.installation import installation

PROCESS_CHARS_MAX = 300


class LogPosition(Struct, frozen=True):
    """The place in a Raft log up to which a copy has all commits of its database."""

    cluster_id: str  # identifies the log; each Raft group has its own
    database: int  # the database's number, which no later database gets
    index: int
    term: int
    # The index after which the log is searched for later commits. It is less than ``index`` while
    # the parts of a large write are in the log ahead of their commit.
    search_after: int
    # For a user with a token: until when the leader accepts this position, in ms since 1970.
    expires_ms: int = 0
    signature: bytes = b""  # proves that a leader has given this position to this user


class CopyHead(Struct, frozen=True):
    """The first row of a copy. The other rows are the image of the graph."""

    position: LogPosition  # has no signature; the replica follows from ``CommitsFound.start``
    group: int
    uuid: str  # the graph's UUID, which element ids show


class CommitsWanted(Struct, frozen=True):
    """A replica's request for the commits after its position."""

    position: LogPosition | None  # None if the replica has no copy
    replica_id: Annotated[str, Meta(pattern=r"^[0-9a-f]{12}\Z")]
    process: Annotated[str, Meta(max_length=PROCESS_CHARS_MAX)]  # the host and the process id
    # The age of the copy when the request was sent, or else the time since the copy was wanted.
    staleness_seconds: Annotated[float, Meta(ge=0)]
    is_closing: bool = False  # the replica's last request, which only removes it from the reports
    is_copying: bool = False  # the copy that will get these commits is still being loaded


class Commit(Struct, frozen=True, array_like=True):
    """The write sets of one log entry, with nothing but their changes of the graph."""

    index: int
    write_sets: list[bytes]


class EngineSettings(Struct, frozen=True):
    """All that decides a read's result, apart from the graph and the statement."""

    versions: dict[str, str]  # see ``engine_versions``
    default_version: str  # see ``Engine``
    is_memgraph: bool
    shadowed_functions: list[str]  # the built-in functions that registered ones replace
    seconds_max: float
    bytes_max: int
    staleness_seconds_max: float  # the limit of a bookmark read that names none; 0 for no limit


class CommitsFound(Struct, frozen=True):
    """The leader's answer to ``CommitsWanted``."""

    database: str
    group: int
    index: int  # the log index of the state that the leader has read
    nodes: int  # the number of nodes in that state
    relationships: int
    time_of_day_ns: int
    waited_seconds: float  # how long the request was held before the leader asked for a read index
    settings: EngineSettings
    # The position after ``commits``. It is None if the replica needs a new copy.
    position: LogPosition | None = None
    commits: list[Commit] = []
    copy_bytes: int = 0  # an estimate of a new copy's memory, if one is needed
    start: LogPosition | None = None  # the position from which a new copy follows the log

    @property
    def is_complete(self) -> bool:
        """Whether ``commits`` lead up to the state that the leader has read."""
        return self.position is not None and self.position.index == self.index


class ReplicaReport(Struct, frozen=True):
    """What a leader knows of one replica, as a row of ``rayft.cluster.replicas``."""

    id: str
    database: str
    user: str
    process: str
    state: str  # "copying" or "following"
    lag_seconds: float
    lag_entries: int


@cache
def engine_versions() -> dict[str, str]:
    """The versions of the code and the tables on which a statement's result depends."""
    return {
        "Rayft": installed_version(),
        "time zone rules (pytz)": installation()["zone_rules"],
        "Unicode (Python)": unicodedata.unidata_version,
    }
