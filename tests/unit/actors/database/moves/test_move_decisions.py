"""The pure parts of moves: stages, the queue, plans, and the keys that go along."""

from itertools import product

import pytest

from rayft.actors.database.databases.catalog import Catalog, GroupRecord, Move
from rayft.actors.database.databases.directory import FIRST, DatabaseDirectory, DatabaseRecord
from rayft.actors.database.databases.scoped_keys import scoped_key
from rayft.actors.database.moves.balance import plan_moves
from rayft.actors.database.moves.protocol import Advance, MoveStage, Transit, next_transit
from rayft.actors.database.moves.queue import (
    AddMoves,
    EndMove,
    FailMove,
    SetDraining,
    decide_moves,
    without_group,
)
from rayft.actors.database.moves.rounds import Rounds
from rayft.actors.database.state_machine import outcomes
from rayft.actors.database.state_machine.log_commands import Named
from rayft.graph.errors import GraphError

MOVE = Move(1, 0, 1, 1, id=5)


def directory_of(places, groups=4):
    """The default database, and the databases 1, 2, ... in these groups."""
    records = [DatabaseRecord(n, f"db{n}", group=group) for n, group in enumerate(places, 1)]
    catalog = Catalog(tuple(map(GroupRecord, range(groups))), version=1)
    return DatabaseDirectory([FIRST, *records], catalog=catalog)


def after(directory, *changes):
    for change in changes:
        directory = directory.changed(decide_moves(change, directory))
    return directory


def ids(directory):
    return {move.database: move.id for move in directory.catalog.moves}


def test_nothing_changes_a_decided_move_or_an_earlier_one():
    ends = MoveStage.LEFT, MoveStage.KEPT, MoveStage.SERVING, MoveStage.DISCARDED
    later = [Transit(Move(1, 0, 1, 1, id=6), stage) for stage in MoveStage]
    for transit, stage in product([*(Transit(MOVE, end) for end in ends), *later], MoveStage):
        assert next_transit(transit, Advance(MOVE, stage)) is None


def test_a_group_has_one_move_at_a_time():
    queued = after(directory_of([0, 0, 2, 2]), AddMoves({1: 1, 2: 2, 3: 3, 4: 1}))
    assert ids(queued) == {1: 1, 2: 0, 3: 2, 4: 0}
    moved = after(queued, EndMove(2))
    assert (moved.numbered(3).group, moved.numbered(3).move_count) == (3, 1)
    assert decide_moves(EndMove(2), moved) is None
    failed = after(moved, FailMove(1, "no room"))
    assert ids(failed) == {1: 1, 2: 3, 4: 0}, "it holds up only its target"
    ended = after(failed, EndMove(3), EndMove(1))
    assert (ids(ended), ended.numbered(1).group) == ({4: 4}, 0)


def test_a_lost_target_can_be_dropped_only_when_its_move_has_failed():
    queued = after(directory_of([0]), AddMoves({1: 1}))
    with pytest.raises(GraphError, match="is moving from group 0 to group 1"):
        without_group(queued, 1)
    assert without_group(after(queued, FailMove(1, "no leader")), 1).moves == ()


@pytest.mark.parametrize(
    ("places", "changes", "emptied", "targets"),
    [
        ([1, 2], [], None, {}),
        ([0, 0, 0, 0, 0], [], None, {5: 1, 4: 2, 3: 1, 2: 2}),
        ([0, 0], [AddMoves({1: 1})], None, {2: 2}),
        ([1, 1, 1, 1, 2], [], 2, {5: 0}),
        ([0, 1], [], 0, {1: 2}),
        ([1, 1, 1], [SetDraining(1, True)], None, {3: 2, 2: 0, 1: 2}),
    ],
)
def test_a_plan_has_the_fewest_moves(places, changes, emptied, targets):
    directory = after(directory_of(places, 3), *changes)
    assert plan_moves(directory, directory.catalog, emptied) == targets


@pytest.mark.parametrize("count", [3, 4])
def test_keys_that_stay_behind_are_unknown_and_not_absent(monkeypatch, count):
    monkeypatch.setattr(outcomes, "MOVED_NAMES_MAX", 3)
    source, target = outcomes.NameTable(), outcomes.NameTable()
    _, moved, other = directory_of([0, 0])
    keys = [scoped_key(r, b"%d" % n, with_owner=True) for r in (moved, other) for n in range(count)]
    for key in keys:
        source.record(Named(key, True), 7)
    found, is_whole = source.of_database(moved.number)
    target.take(found, 20, is_whole=is_whole)
    assert list(filter(target.find, keys)) == keys[count - 3 : count]
    assert target.may_be_forgotten(0) == (count > 3)


@pytest.mark.parametrize(
    ("seconds", "pieces", "frozen_after"),
    [
        ([0.05], 1, 1),
        ([30, 3, 0.3, 0.03], 9, 4),
        ([30, 0.5, 0.5], 9, 3),
        ([1, 9, 9, 0.05], 9, 4),  # a load begins, and ends
        ([2] * 20, 9, 8),
        ([9] * 20, 9, None),
        ([4, 4], 1, 2),  # slow hosts
    ],
)
def test_a_database_is_frozen_only_when_little_is_left(seconds, pieces, frozen_after):
    rounds = Rounds(0)
    decisions = []
    for duration in seconds:
        for _ in range(pieces):
            rounds.add_piece()
        decisions.append(rounds.should_freeze(duration))
        rounds.begin_next(0)
    assert next((n for n, freezes in enumerate(decisions, 1) if freezes), None) == frozen_after
