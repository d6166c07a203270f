"""Typed requests and replies as bytes: round trips, other versions, and damage."""

import pytest
from hypothesis import given
from hypothesis import strategies as st
from msgspec import msgpack, structs

from rayft.actors.database.rpc import requests
from rayft.actors.database.rpc.codec import (
    KINDS,
    decode_replies,
    decode_requests,
    encode_replies,
    encode_requests,
)
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import TokenUser

PREFIX = bytes(8)
STATEMENT = requests.Statement("RETURN 'é'", b"\xa0", 3, 1000, 2, 5)


def filled(kind, **given):
    """A request in which every field has a value of its own."""
    values = {}
    for number, field in enumerate(structs.fields(kind), 1):
        other = {bool: True, int: number + 10, bytes: b"\xa0", str: field.name, list[str]: ["a"]}
        other |= {list[str] | None: ["b"], TokenUser | None: TokenUser("ada", ("reader",))}
        other[list[int]] = [number]
        values[field.name] = other.get(field.type, STATEMENT)
    return kind(**{**values, **given})


@pytest.mark.parametrize("kind", KINDS)
def test_every_field_arrives(kind):
    assert decode_requests(encode_requests([filled(kind)] * 2)) == [filled(kind)] * 2


def test_a_reply_has_the_fields_of_the_last_release_in_their_places():
    data = encode_replies([Reply(1, Status.MORE, attempt=6, committed=True, database="d")])
    fields = [1, 1, 0, 0, b"", b"", b"", 6, False, True, False, False, "d"]
    assert data == PREFIX + msgpack.encode([[*fields, None]])
    assert decode_replies(PREFIX + msgpack.encode([fields])) == decode_replies(data)


def test_what_a_newer_version_adds_is_skipped():
    newer = [{"kind": 3, "id": 1, "cursor": 2, "new": [1]}, {"kind": 99, "id": 2, "attempt": 5}]
    assert decode_requests(PREFIX + msgpack.encode(newer)) == [
        requests.Pull(id=1, cursor=2),
        requests.Unknown(id=2, attempt=5),
    ]
    fields = [1, 0, 2, 0, b"", b"", b"", 3, False, False, False, False, "", None, "new"]
    assert decode_replies(PREFIX + msgpack.encode([fields])) == [
        Reply(1, Status.DONE, 2, attempt=3)
    ]


def test_a_message_that_is_cut_short_is_refused():
    message = encode_requests([filled(requests.Begin)])
    for size in range(1, len(message)):
        with pytest.raises(ValueError, match=r"damaged"):
            decode_requests(message[:size])


@given(st.binary(max_size=200), st.sampled_from([b"", PREFIX]))
def test_noise_raises_nothing_but_value_errors(data, prefix):
    for decode in (decode_requests, decode_replies):
        try:
            assert isinstance(decode(prefix + data), list)
        except ValueError:
            pass


def test_tags_on_the_wire_do_not_change():
    tags = {kind.__struct_config__.tag: kind.__name__ for kind in KINDS}
    assert " ".join(f"{tag}:{name}" for tag, name in sorted(tags.items())) == (
        "1:Begin 2:Run 3:Pull 4:Discard 5:Commit 6:Rollback 7:Release 8:Cancel 9:Outcome 10:Settle "
        "11:ReadPart 12:ShowTransactions 13:Terminate 14:QueryStatistics 15:KeepAlive "
        "20:RaftInfo 21:StorageInfo 22:Administer "
        "23:Restart 24:ProxyHeartbeat 25:WatchReaders 28:FreeMemory 29:EraseDeletedData "
        "30:Backup 31:BackupLog 32:Restore 33:ChangeLog 34:Register 35:SetLanguage "
        "36:ShowLanguage 37:FindDatabase 38:ShowDatabases 39:ChangeDatabases "
        "40:Identify 41:ShowUsers 42:ShowMyself 43:ChangeUsers 44:ChangeOwnPassword 45:ShowBranches"
        " 50:ShowPast 51:AwaitChanges 52:ShowReplicas"
        " 60:ReadCatalog 61:ChangeGroups 62:ReadCopy 63:TakeCopy 64:KeepCatalog"
        " 70:MoveStep "
        "80:ShowJobs 81:ReportJob 82:ForgetJob"
    )
