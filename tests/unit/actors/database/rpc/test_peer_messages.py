"""Notes between servers: there and back, told from Raft's messages, and damage is refused."""

import struct

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from little_cluster import LittleCluster

from rayft.actors.database.rpc.peer_messages import (
    AuxiliaryMessage,
    Connected,
    DigestFound,
    DiskRoom,
    EmptyEntryWanted,
    FreshnessAsked,
    FreshnessTold,
    SnapshotPiece,
    SnapshotPieceWanted,
    decode_auxiliary,
    encode_auxiliary,
    is_auxiliary,
)
from rayft.actors.database.server.event_loop import FromPeer
from rayft.actors.raft import codec
from rayft.actors.raft.messages import VoteRequest

U32, U64 = st.integers(0, 2**32 - 1), st.integers(0, 2**64 - 1)
NOTES = st.one_of(
    st.builds(DigestFound, U64, st.binary(min_size=16, max_size=16)),
    st.builds(SnapshotPieceWanted, U64, U64, U64, U64),
    st.builds(SnapshotPiece, U64, U64, U64, U64, st.binary(max_size=40)),
    st.builds(DiskRoom, U64),
    st.builds(EmptyEntryWanted, U64),
    st.builds(FreshnessAsked, U32, U32),
    st.builds(FreshnessTold, U32, U64),
    st.builds(Connected, st.lists(st.tuples(U32, U64), max_size=5).map(tuple), U64),
)


@given(NOTES)
def test_there_and_back(message: AuxiliaryMessage) -> None:
    data = encode_auxiliary(message)
    assert is_auxiliary(data)
    assert decode_auxiliary(data) == message


@given(NOTES)
@settings(max_examples=100)
def test_cut_short_is_refused(message: AuxiliaryMessage) -> None:
    data = encode_auxiliary(message)
    whole = 33 if isinstance(message, SnapshotPiece) else len(data)
    for size in range(whole):
        with pytest.raises(ValueError, match="damaged"):
            decode_auxiliary(data[:size])


@given(st.binary(max_size=60))
@settings(max_examples=100)
def test_noise_is_refused_or_is_a_note(data: bytes) -> None:
    try:
        assert encode_auxiliary(decode_auxiliary(data)) == data
    except ValueError:
        pass


def test_a_read_index_has_the_form_of_the_last_release() -> None:
    assert encode_auxiliary(FreshnessAsked(7, term=3)) == struct.pack("<BII", 0xD5, 7, 3)
    assert encode_auxiliary(FreshnessTold(7, 99)) == struct.pack("<BQQ", 0xD6, 7, 99)


def test_rafts_messages_are_none() -> None:
    assert not is_auxiliary(codec.encode(VoteRequest(1, 2, 3, 4, 5)))
    assert not is_auxiliary(b"")


def test_a_server_drops_what_it_cannot_read() -> None:
    cluster = LittleCluster()
    leader = cluster.leader()
    other = next(s for s in cluster.servers.values() if s is not leader)
    dropped = leader.core.dropped
    leader.inbox.post(FromPeer(other.assembly.sender.seal([b"\xd1 cut short", b"\xd2"])))
    cluster.settle()
    assert leader.core.dropped == dropped + 2
    assert leader.leads
