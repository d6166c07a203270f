"""The diff and the merge of roots, beside a model made of dictionaries."""

from collections import Counter
from contextlib import suppress
from random import Random

import numpy as np
import pytest

from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.branches import merge as merging
from rayft.graph.branches.cells import changed_cells
from rayft.graph.branches.conflicts import Conflict, Reason, Side
from rayft.graph.branches.diff import diff
from rayft.graph.branches.merge import Winner, merge
from rayft.graph.branches.merged_constraints import check_constraints
from rayft.graph.errors import ConstraintError
from rayft.graph.storage.cells.packing import NO_PACKS
from rayft.graph.storage.digest import quick_digest
from rayft.graph.storage.schema import ConstraintSpec, IndexSpec
from rayft.graph.storage.store import IdAllocator, Root
from rayft.graph.storage.stored.roots import adopt
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.storage.write_set_codec import decode, encode
from rayft.graph.storage.writes.compaction import compact
from rayft.graph.values import Node
from rayft.graph.values.vector import Vector
from tests.support.block_store import BlockStore
from tests.unit.graph.engine_support import all_ids

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]

VALUES = (None, 1, 1.0, 2, True, float("nan"), "a", "b", [1], ["a"], [0.5] * 8)


def changed(root: Root, method: str, *arguments) -> Root:
    step, fork = WriteSet(), root.fork()
    getattr(step, method)(*arguments)
    fork.apply(step)
    return fork


def facts(root: Root) -> dict[tuple, object]:
    """A graph as (of nodes, id, what) -> value."""
    found: dict[tuple, object] = {}
    for node in root.nodes(all_ids(root.scan_nodes)):
        found[True, node.id, "exists"] = ()
        found |= {(True, node.id, f":{label}"): True for label in node.labels}
        found |= {(True, node.id, key): repr(value) for key, value in node.items()}
    for each in root.relationships(all_ids(root.scan_relationships)):
        found[False, each.id, "exists"] = (each.type, each.start, each.end)
        found |= {(False, each.id, key): repr(value) for key, value in each.items()}
    return found


def differing(one: dict, other: dict) -> set[tuple]:
    return {fact for fact in one.keys() | other.keys() if one.get(fact) != other.get(fact)}


def write_at_random(root: Root, ids: IdAllocator, rng: Random, count: int) -> None:
    for _ in range(count):
        step, choice = WriteSet(), rng.random()
        nodes = all_ids(root.scan_nodes).tolist()
        relationships = all_ids(root.scan_relationships).tolist()
        values = {rng.choice("abcdef"): rng.choice(VALUES)}
        if choice < 0.2 or not nodes:
            ids.nodes(rng.choice((0, 0, 3_000)))  # so that there are several chunks
            step.create_node(ids.nodes(1), (rng.choice("ABCDE"),), values)
        elif choice < 0.4:
            ends = rng.choices(nodes, k=2)
            step.create_relationship(ids.relationships(1), rng.choice("RSTU"), *ends, values)
        elif choice < 0.6:
            step.set_values(True, rng.choice(nodes), values)
        elif choice < 0.7:
            some = rng.sample(nodes, min(3, len(nodes)))
            column = Vector.from_values(rng.choices(VALUES, k=len(some)))
            step.set_node_property(some, rng.choice("abcdef"), column)
        elif choice < 0.8:
            label = rng.choice((step.add_node_label, step.remove_node_label))
            label(rng.choice(nodes), rng.choice("ABCDE"))
        elif choice < 0.87:
            node = np.array([rng.choice(nodes)])
            step.delete_relationships(root.expand(node, "both")[1])
            step.delete_nodes(node)
        elif relationships and choice < 0.93:
            step.delete_relationship(rng.choice(relationships))
        elif relationships:
            step.set_values(False, rng.choice(relationships), values)
        root.apply(step)


def rearranged(root: Root, store: BlockStore, rng: Random) -> Root:
    """The same graph, maybe kept in another way."""
    root = root.fork()
    match rng.randrange(6):
        case 0:
            compact(root, thorough=True)
        case 1:
            quick_digest(root)
        case 2:
            store.write(root)
            adopt(root, store)
        case 3:
            return store.reopened(root)
    return root


def expected_merge(base: dict, parent: dict, branch: dict) -> tuple[dict, set[tuple]]:
    """The facts after a merge, and the entities that are in conflict."""
    ours, theirs = differing(base, parent), differing(base, branch)
    conflicts = {fact[:2] for fact in ours & theirs if parent.get(fact) != branch.get(fact)}
    for deleting, other, its_changes in ((parent, branch, theirs), (branch, parent, ours)):
        touched = {fact[:2] for fact in its_changes}
        for fact in its_changes:
            if not fact[0] and fact[2] == "exists" and fact in other:
                touched |= {(True, end) for end in other[fact][1:]}
        for entity in touched:
            exists = (*entity, "exists")
            if exists in base and exists in other and exists not in deleting:
                conflicts.add(entity)
    merged = parent | {fact: branch.get(fact) for fact in theirs}
    return {fact: value for fact, value in merged.items() if value is not None}, conflicts


@pytest.mark.not_randomized
def test_random_histories_equal_the_model():
    outcomes: Counter[bool] = Counter()
    for seed in range(50):
        rng, ids, store, base = Random(seed), IdAllocator(0, 0), BlockStore(), Root.empty()
        write_at_random(base, ids, rng, 30)
        base = rearranged(base, store, rng)
        parent, branch = base.fork(), base.fork()
        for _ in range(2):  # the branch goes on after a merge, which becomes its base
            for root in (parent, branch):
                write_at_random(root, ids, rng, rng.randrange(8))
            base, parent, branch = (rearranged(root, store, rng) for root in (base, parent, branch))
            for old, new in ((base, branch), (parent, branch), (branch, parent)):
                found = diff(old, new)
                listed = {(True, each) for each in found.nodes.ids().tolist()}
                listed |= {(False, each) for each in found.relationships.ids().tolist()}
                assert listed == {fact[:2] for fact in differing(facts(old), facts(new))}, seed
                assert len([*found.changes()]) == len(listed)
            wanted, conflicts = expected_merge(facts(base), facts(parent), facts(branch))
            outcome = merge(base, parent, branch)
            assert {(each.of_nodes, each.id) for each in outcome.conflicts} == conflicts, seed
            outcomes[bool(conflicts)] += 1
            if conflicts:
                assert not outcome.write_sets
                break
            outcome.data = decode(encode(outcome.data))
            base, parent = branch.fork(), outcome.applied_to(parent)
            assert facts(parent) == wanted, seed
            assert not merge(base, parent, branch).write_sets
    assert min(outcomes[True], outcomes[False]) > 10, outcomes


@pytest.fixture(scope="module")
def large() -> Root:
    ids = np.arange(100_000)
    names = Vector.from_values([f"name {number}" for number in ids.tolist()])
    return changed(Root.empty(), "create_nodes", ids, ("A",), {"x": names})


@pytest.mark.not_randomized
def test_the_work_follows_the_change_of_the_branch(large):
    store = BlockStore()
    base = store.reopened(large)
    parent = changed(
        base, "set_node_property", np.arange(9, 100_000), "x", Vector.constant(0, 99_991)
    )
    branch = store.reopened(changed(base, "set_values", True, 5, {"x": "five"}))
    pieces = []
    (write_set,) = merge(base, parent, branch, lambda: pieces.append(1)).write_sets
    assert write_set.rows == 1 and len(pieces) < 8  # of 25 chunks


@pytest.mark.not_randomized
def test_heaps_that_have_grown_apart_are_compared_from_their_first_difference(large):
    store = BlockStore()
    one, other = (
        store.reopened(changed(store.reopened(large), "set_values", True, 5, {"x": name}))
        for name in ("ours", "theirs")
    )
    columns = one.node_columns[0], other.node_columns[0]
    assert changed_cells(*columns, lambda: None, (NO_PACKS, NO_PACKS)).tolist() == [5]


@pytest.mark.not_randomized
def test_conflicts_beyond_a_limit_are_only_counted(large, monkeypatch):
    monkeypatch.setattr(merging, "CONFLICTS_MAX", 2)
    parent, branch = (
        changed(large, "set_node_property", np.arange(5), "x", Vector.constant(value, 5))
        for value in ("ours", "theirs")
    )
    outcome = merge(large, parent, branch)
    assert outcome.conflicts == [Conflict(Reason.PROPERTY, True, node, "x") for node in (0, 1)]
    assert outcome.conflict_count == 5


@pytest.fixture
def small() -> Root:
    root = changed(Root.empty(), "create_node", 0, ("A",), {"x": 0, "secret": 0})
    return changed(root, "create_constraint", ConstraintSpec("A", ("x",), name="one"))


def test_a_constraint_judges_both_sides_together(small):
    parent, branch = (changed(small, "create_node", node, ("A",), {"x": 7}) for node in (1, 2))
    with pytest.raises(ConstraintError, match="already exists"):
        merge(small, parent, branch).applied_to(parent)
    assert parent.node_count == 2


def test_the_schema_is_dropped_before_the_data_and_created_after_it(small):
    branch = changed(changed(small, "drop_constraint", "one"), "create_node", 1, ("A",), {"x": 0})
    branch = changed(branch, "set_values", True, 1, {"secret": 1})
    branch = changed(branch, "create_constraint", ConstraintSpec("A", ("secret",), name="one"))
    parent = changed(small, "create_index", IndexSpec("A", ("y",), name="two"))
    merged = merge(small, parent, branch).applied_to(parent)
    assert merged.constraints() == branch.constraints() and facts(merged) == facts(branch)
    assert [index.name for index in merged.indexes()] == ["two", "one"]


def test_one_name_for_two_indexes_is_a_conflict(small):
    parent, branch = (
        changed(small, "create_index", IndexSpec("A", (key,), name="i")) for key in "yz"
    )
    expected = Conflict(Reason.SCHEMA, name="i", rule=parent.schema.indexes["i"].info)
    assert merge(small, parent, branch).conflicts == [expected]
    agreed = merge(small, parent, parent.fork())
    assert (agreed.write_sets, agreed.conflicts, agreed.conflict_count) == ([], [], 0)


def test_a_diff_shows_a_restricted_user_only_what_that_user_sees(small):
    restrictions = restrictions_of(
        privileges("MATCH")
        | privileges("TRAVERSE", labels=["Hidden"], types=(), denied=True)
        | privileges("READ", keys=["secret"], denied=True)
    )
    base = changed(small, "create_relationship", 0, "R", 0, 0, {})
    branch = changed(base, "set_values", True, 0, {"secret": 1})
    branch = changed(branch, "create_node", 1, ("Hidden",), {})
    assert len([*diff(base, branch).changes()]) == 2
    assert [*diff(base, branch).changes(restrictions)] == []
    node, relationship = diff(base, changed(branch, "add_node_label", 0, "Hidden")).changes(
        restrictions
    )
    assert isinstance(node.before, Node) and node.before.properties == {"x": 0}
    assert (relationship.before.type, node.after, relationship.after) == ("R", None, None)


def diverged_at_random(rng: Random, ids: IdAllocator, base: Root, steps: int) -> list[Root]:
    def write(root: Root) -> Root:
        root = root.fork()
        for _ in range(steps):
            with suppress(ConstraintError):
                write_at_random(root, ids, rng, 1)
        return root

    base, store = write(write(base)), BlockStore()
    return [rearranged(root, store, rng) for root in (base, write(base), write(base))]


def contents(root: Root) -> tuple[dict, list[str]]:
    """The facts about nodes, and the relationships without their ids."""
    _, ids, _ = root.expand(all_ids(root.scan_nodes), "out")
    found = [(r.type, r.start, r.end, sorted(r.items())) for r in root.relationships(ids)]
    assert len(found) == root.relationship_count
    return {fact: value for fact, value in facts(root).items() if fact[0]}, sorted(map(repr, found))


def test_a_winner_keeps_its_changes_whether_it_is_the_parent_or_the_branch():
    for seed in range(8):
        ids = IdAllocator(0, 0)
        base, winner, loser = diverged_at_random(Random(seed), ids, Root.empty(), 15)
        merged = merge(base, winner, loser, winner=Winner(Side.PARENT, ids)).applied_to(winner)
        mirror = merge(base, loser, winner, winner=Winner(Side.BRANCH, ids)).applied_to(loser)
        assert contents(merged) == contents(mirror) == contents(BlockStore().reopened(mirror)), seed
        assert facts(merged) == facts(mirror), "what comes back has its id"
        old, won, lost, new = map(facts, (base, winner, loser, merged))
        assert not differing(old, won) & differing(won, new), seed
        for fact in differing(old, lost) - differing(old, won):
            if all((*fact[:2], "exists") in side for side in (lost, new)):
                assert new.get(fact) == lost.get(fact), seed


@pytest.mark.slow
@pytest.mark.not_randomized
def test_a_merge_without_listed_conflicts_keeps_all_constraints():
    empty, reasons = Root.empty(), Counter()
    for key in "abc":
        for label, entity in (("A", "node"), ("B", "node"), ("C", "node"), ("R", "relationship")):
            empty = changed(
                empty, "create_constraint", ConstraintSpec(label, (key,), entity=entity)
            )
    for seed in range(12):
        ids = IdAllocator(0, 0)
        sides = diverged_at_random(Random(seed), ids, empty, 100)
        check_constraints(planned := merge(*sides))
        reasons.update(each.reason for each in planned.conflicts)
        for side in Side:
            check_constraints(planned := merge(*sides, winner=Winner(side, ids)))
            if planned.conflicts:
                assert {each.reason for each in planned.conflicts} == {Reason.CONSTRAINT}, seed
                with pytest.raises(ConstraintError):
                    sides[1].fork().apply(planned.data)
            else:
                contents(planned.applied_to(sides[1]))
    assert reasons[Reason.DUPLICATE] > 2, reasons
