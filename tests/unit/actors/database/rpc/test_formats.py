"""Formats: what older versions have written to disk is read for ever.

The bytes below were written by the version that had the format. Never change them.
"""

import pickle
from typing import Any

import pytest

from rayft.actors.base import formats
from rayft.actors.base.errors import Outdated
from rayft.actors.database.databases.directory import DatabaseRecord, DirectoryChange
from rayft.actors.database.rpc.envelope import EnvelopeSealer
from rayft.actors.database.rpc.introduction import Introduction
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.log_commands import (
    ClusterNamed,
    DatabasesChanged,
    DigestAsked,
    FormatRaised,
    LogArchived,
    RestoreEnded,
    TransactionId,
    Transactions,
)
from rayft.actors.database.state_machine.replica import Replica
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.graph.errors import GraphError

CLUSTER = "0123456789abcdef" * 2
DIRECTORY = "fedcba9876543210"

# Server 2 in its life 7 says "hello".
ENVELOPE = "032900020000000700000000000000" + CLUSTER + DIRECTORY + "0e000500000068656c6c6f"
ENTRIES = {
    1: [
        ("0102" + CLUSTER.encode().hex(), ClusterNamed(CLUSTER)),
        ("0103", DigestAsked()),
        ("0101000000000300000061" + "6263", Transactions((), (b"abc",))),
    ],
    2: [
        ("010a0200", FormatRaised(2)),
        ("0102" + CLUSTER.encode().hex() + "0200", ClusterNamed(CLUSTER, 2)),
    ],
    3: [
        ("010a0300", FormatRaised(3)),
        ("0102" + CLUSTER.encode().hex() + "0300", ClusterNamed(CLUSTER, 3)),
        ("010d" + "0900000000000000" + "e803000000000000", LogArchived(9, 1_000)),
    ],
    4: [
        (
            "010f0100000007000000" + "01010000000003000000616263",
            Transactions((), (b"abc",), (), (7,)),
        ),
        (
            "0110" + "00" * 24 + b'[[[8,"abc"]],[7],null]'.hex(),
            DatabasesChanged(
                DirectoryChange((DatabaseRecord(8, "abc"),), (7,)), TransactionId(0, 0, 0)
            ),
        ),
        ("0111" + "0000000007000000", DigestAsked((0, 7))),
        (
            "0112" + CLUSTER + "09" + "00" * 31 + "07000000",
            RestoreEnded(CLUSTER, 9, TransactionId(0, 0, 0), 7),
        ),
    ],
}


def test_the_envelope_of_the_last_release() -> None:
    assert EnvelopeSealer(2, 7, CLUSTER, DIRECTORY, newest=14).seal([b"hello"]).hex() == ENVELOPE
    assert EnvelopeSealer(1, 1, CLUSTER).open(bytes.fromhex(ENVELOPE), {}) == [b"hello"]


def test_the_envelope_of_an_earlier_release_is_refused() -> None:
    refusals: dict[int, str] = {}
    sealed = EnvelopeSealer(2, 7, CLUSTER, newest=formats.OLDEST_PEER - 1).seal([b"hello"])
    assert EnvelopeSealer(1, 1, CLUSTER).open(sealed, refusals) == []
    assert refusals == {2: f"runs a release before {formats.OLDEST_PEER_RELEASE}"}


def test_a_head_that_has_grown_is_read() -> None:
    sealed = bytearray.fromhex(ENVELOPE)
    size = int.from_bytes(sealed[1:3], "little")
    sealed[size:size] = b"news of a later version"
    sealed[1:3] = (size + 23).to_bytes(2, "little")
    assert EnvelopeSealer(1, 1, CLUSTER).open(bytes(sealed), {}) == [b"hello"]


def test_the_format_that_all_members_read() -> None:
    last, new = formats.OLDEST_PEER, formats.NEWEST
    sender = EnvelopeSealer(1, 1, CLUSTER, newest=new)
    sender.set_members({1: "", 2: "", 3: ""})
    sender.met(2, 1, "", (), new)
    assert (sender.common_format, sender.all_alike) == (last, True)  # nobody knows what 3 reads
    sender.met(3, 1, "", (), last)
    assert (sender.common_format, sender.all_alike) == (last, False)
    sender.open(EnvelopeSealer(3, 2, CLUSTER, newest=new).seal([]), {})
    assert (sender.common_format, sender.all_alike) == (new, True)
    sender.format_in_force = new
    assert sender.is_outdated(last) and not sender.is_outdated(new)


@pytest.mark.parametrize("format", ENTRIES)
def test_log_entries_of_each_format(format: int) -> None:
    for written, command in ENTRIES[format]:
        assert log_commands.decode(bytes.fromhex(written)) == command


def entry(index: int, data: bytes) -> Entry:
    return Entry(index, 1, EntryKind.COMMAND, data)


def test_a_server_that_cannot_read_the_log_says_so() -> None:
    with pytest.raises(Outdated, match="install the version"):
        Replica().apply(
            entry(1, log_commands.encode(log_commands.FormatRaised(formats.NEWEST + 1)))
        )


def test_what_needs_a_newer_format_is_refused_for_a_while() -> None:
    formats.require(2, 2, "This")
    with pytest.raises(GraphError, match=r"This cannot be written yet.*Nothing") as error:
        formats.require(2, 1, "This")
    assert error.value.code.startswith("Neo.TransientError")


def test_introductions_of_other_versions() -> None:
    here = Introduction("server", 2, 7, None, format=2, version="1.2")
    state: list[Any] = here.__getstate__()  # type: ignore[assignment]
    old, newer = Introduction.__new__(Introduction), Introduction.__new__(Introduction)
    old.__setstate__(state[:10])
    newer.__setstate__([*state, "more"])
    assert (old.format, old.version, old.server_id) == (2, "", 2)
    assert newer == here == pickle.loads(pickle.dumps(here))
    described = {"kind": "server", "server_id": 2, "incarnation": 7, "of a later version": 1}
    assert Introduction.of(None, described).incarnation == 7
