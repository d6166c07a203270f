"""Finding one database's commits among log entries, for an embedded replica."""

import numpy as np
import pytest

from rayft.actors.database.auth.passwords import hash_password
from rayft.actors.database.auth.roles import PUBLIC, RoleChange
from rayft.actors.database.auth.users import User, UserChange
from rayft.actors.database.databases.directory import FIRST
from rayft.actors.database.rpc.replica_messages import Commit, LogPosition
from rayft.actors.database.state_machine import log_commands as c
from rayft.actors.database.state_machine.embedded_replicas import log_search
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.graph.storage.entity_changes import NewNode, NodeDeleted, NodeValue
from rayft.graph.storage.write_set import CreateNodes, WriteSet
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.storage.writes.packed_changes import decode_logged
from rayft.graph.values.vector import Vector

START = LogPosition("log", FIRST.number, 0, 1, 0)
NEW_LEADER = ((EntryKind.NOOP, b""),)


def write_set(node: int, size: int = 1) -> bytes:
    return encode(WriteSet([NewNode(node, (), {"text": "x" * size})]))


def transaction(encoded: bytes, database: int = 0, *, staged: bool = False):
    return c.split(c.encode_transactions([], [encoded], (), [database], staged=staged))


def staged_part(encoded: bytes, start: int, end: int | None = None):
    return c.split(c.encode(c.StagedPart(start, memoryview(encoded)[start:end])))


def log_of(*commands) -> list[Entry]:
    entries: list[Entry] = []
    term = 1
    for kind, data in (piece for command in commands for piece in command):
        term += kind is EntryKind.NOOP
        entries.append(Entry(index=len(entries) + 1, term=term, kind=kind, data=data))
    return entries


def follow(entries: list[Entry], ends: list[int]) -> list[Commit]:
    """Ask for the commits once for each of ``ends``, up to which the log has then grown."""
    found: list[Commit] = []
    position = START
    for end in ends:
        known = entries[position.search_after : end]
        commits, position = log_search.commits_after(
            position, known, FIRST, users=[], newest_index=end
        )
        found += commits
        assert position.term == entries[position.index - 1].term
    assert position.index == position.search_after == len(entries)
    return found


def test_each_commit_comes_once_wherever_the_answers_end() -> None:
    small = [write_set(node) for node in range(3)]
    fragmented = write_set(3, 2 * c.FRAGMENT_BYTES)
    staged = write_set(4, 100)
    lost = write_set(5, 100)
    entries = log_of(
        transaction(small[0]),
        staged_part(staged, 0, 50),
        transaction(small[1]),
        transaction(write_set(9), database=7),
        staged_part(staged, 50),
        transaction(staged, staged=True),
        transaction(fragmented),
        staged_part(lost, 0, 50),
        transaction(fragmented)[:1],
        NEW_LEADER,
        transaction(small[2]),
    )
    last = len(entries)
    expected = [[small[0]], [small[1]], [staged], [fragmented], [small[2]]]
    for ends in [*([end, last] for end in range(1, last)), list(range(1, last + 1))]:
        assert [commit.write_sets for commit in follow(entries, ends)] == expected


@pytest.mark.parametrize(
    ("command", "needs_copy"),
    [
        (c.RestoreEnded("0" * 32, 1, c.NOBODY), True),
        (c.RestoreEnded("0" * 32, 1, c.NOBODY, database=7), False),
        (c.PastChanged(c.PastChange(reset=(0, 1)), c.NOBODY), True),
        (c.PastChanged(c.PastChange(reset=(7, 1)), c.NOBODY), False),
        (c.PastChanged(c.PastChange(clock_step_ms=5), c.NOBODY), False),
        (c.ZonesRestated(0, b""), True),
        (c.ZonesRestated(7, b""), False),
        (c.ZonesMigrated({}, (7,)), False),
        (c.FormatRaised(16), True),
        (c.DigestAsked(), False),
    ],
)
def test_which_commands_need_a_new_copy(command: c.Command, needs_copy: bool) -> None:
    entries = log_of(c.split(c.encode(command)))
    found = log_search.commits_after(START, entries, FIRST, users=[], newest_index=len(entries))
    assert (found is None) == needs_copy


PASSWORD = hash_password("secret")
ANN = User("ann", PASSWORD, roles=("staff",))
LOG_COMMANDS = {
    "commit": transaction(write_set(1)),
    **{
        name: c.split(c.encode(c.UsersChanged(change, c.NOBODY)))
        for name, change in {
            "ann": UserChange(users=(ANN,)),
            "bob": UserChange(users=(User("bob", PASSWORD),)),
            "staff": UserChange(roles=(RoleChange("staff"),)),
            "public": UserChange(roles=(RoleChange(PUBLIC),)),
            "guests": UserChange(roles=(RoleChange("guests"),)),
        }.items()
    },
}


@pytest.mark.parametrize(
    ("names", "unsearched", "needs_copy"),
    [
        ("ann commit ann", 0, True),
        ("staff commit staff", 0, True),
        ("public commit public", 0, True),
        ("guests commit ann", 0, True),
        ("guests commit", 1, True),
        ("commit", 1, False),
        ("commit ann staff commit", 0, False),
        ("bob commit bob guests commit guests", 0, False),
    ],
)
def test_no_commit_comes_from_a_time_at_which_rights_may_have_lacked(
    names: str, unsearched: int, needs_copy: bool
) -> None:
    entries = log_of(*(LOG_COMMANDS[name] for name in names.split()))
    newest = len(entries) + unsearched
    found = log_search.commits_after(START, entries, FIRST, users=[ANN], newest_index=newest)
    assert (found is None) == needs_copy


def test_a_number_under_a_null_is_not_sent() -> None:
    secret = np.float64(1234.5678)
    column = Vector.from_values([1.0, float(secret)]).with_nulls(np.array([True, False]))
    logged = encode(WriteSet([CreateNodes(np.arange(2), (), {"x": column})]))
    assert secret.tobytes() in logged
    (commit,) = follow(log_of(transaction(logged)), [1])
    assert secret.tobytes() not in commit.write_sets[0]


def test_only_the_outcome_of_all_write_sets_of_an_entry_is_sent() -> None:
    def logged(hidden: str | None) -> list[list]:
        return [
            [NewNode(1, (), {"a": hidden, "b": "kept"}), NewNode(2, (), {"a": hidden})],
            [NodeValue(1, "a", "last"), NodeDeleted(2), NodeValue(2, "b", hidden)],
            [NewNode(2, (), {"c": "restored"})],
        ]

    write_sets = [encode(WriteSet(steps)) for steps in logged("hidden")]
    entries = log_of(c.split(c.encode_transactions([], write_sets, (), [0, 0, 0])))
    (commit,) = follow(entries, [1])
    assert [decode_logged(sent).steps for sent in commit.write_sets] == logged(None)
