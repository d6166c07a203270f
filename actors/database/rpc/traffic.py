"""The two kinds of traffic between servers, which never wait for each other.

A follower that hears no heartbeat starts an election, and a megabyte can take seconds on a thin or
lossy link. So each kind has a connection of its own, or a queue of its own with Ray's calls. The
type of a message decides its kind, and its size does not: messages of one stream keep their order.
"""

from enum import IntEnum

from rayft.actors.database.rpc.morsel_messages import MorselMessage
from rayft.actors.database.rpc.peer_messages import AuxiliaryMessage, SnapshotPiece
from rayft.actors.database.rpc.repair_messages import BlocksFound
from rayft.actors.raft.messages import Append, PeerMessage, SnapshotChunk

# With Ray's calls, the receiver must find a large message in the object store and pull it. At
# 80 ms, that took four to six round trips.
RAY_FETCH_ROUND_TRIPS = 6


class Traffic(IntEnum):
    """The class of a message to another server: small and urgent, or bulk data."""

    CONTROL = 0  # heartbeats, votes, confirmations of reads, acknowledgements
    BULK = 1  # log entries, snapshots, blocks, the morsels of parallel reads


_BULK_TYPES = frozenset({Append, SnapshotChunk, SnapshotPiece, BlocksFound, MorselMessage})


def traffic_of(message: PeerMessage | AuxiliaryMessage) -> Traffic:
    """The kind of traffic that carries a message."""
    return Traffic.BULK if type(message) in _BULK_TYPES else Traffic.CONTROL
