"""Small transactions in their packed form, and applied together as a follower does."""

import random
import uuid
from contextlib import suppress

import pytest
from neo4j.spatial import CartesianPoint
from neo4j.time import Date, Duration

from rayft.graph.errors import CorruptionError, GraphError
from rayft.graph.storage.digest import digest
from rayft.graph.storage.entity_changes import NewNode, NewRelationship, NodeDeleted, NodeValue
from rayft.graph.storage.schema import ConstraintSpec, IndexSpec
from rayft.graph.storage.store import Root
from rayft.graph.storage.triggers import Dequeue, Enqueue, Firing
from rayft.graph.storage.write_set import WriteSet, checked_values
from rayft.graph.storage.write_set_codec import encode
from rayft.graph.storage.writes import apply
from rayft.graph.storage.writes.packed_changes import decode_logged, pack

pytestmark = pytest.mark.extended(needs="generated cases")

PLAIN = [None, 0, 1, -(2**63), 2**63 - 1, 1.0, -0.0, True, False, "", "a", "\N{SNOWMAN}"]
VALUES = [*PLAIN, [1, 2], [], b"x", Date(2020, 1, 2), Duration(days=1), CartesianPoint((1.0, 2.0))]
NESTED = [{"a": [1, {"b": None}]}, [[1], [2.0]]]
# A column of one type is kept in another way than a mixed one.
POOLS = [VALUES + NESTED, [1, 1.0], [None, 0.5, float("nan")], ["a", "b", None], [[1, 2], [3, 4]]]


def indexed_root() -> Root:
    schema = WriteSet()
    schema.create_constraint(ConstraintSpec("A", ("id",)))
    schema.create_index(IndexSpec("A", ("p", "q")))
    schema.create_index(IndexSpec("B", ("p",)))
    schema.create_index(IndexSpec("R", ("p",), entity="relationship"))
    root = Root.empty()
    root.apply(schema)
    return root


def transaction(rng: random.Random, root: Root, keys: str, pool: list[object]) -> WriteSet:
    nodes = root.scan_nodes(None, 0, 10_000)[0].tolist()
    links = root.scan_relationships(None, 0, 10_000)[0].tolist()
    write_set, new = WriteSet(allows_nested=True), root.next_node_id + rng.randrange(2)
    values = checked_values({rng.choice(keys): rng.choice(pool)}, True)
    node, choice = rng.choice(nodes or [new]), rng.randrange(12) if links else 0
    if choice < 4:
        write_set.create_node(new, (rng.choice("AAB"),), {"id": rng.randrange(5_000), **values})
        write_set.create_relationship(
            root.next_relationship_id, rng.choice("RST"), new, node, values
        )
    elif choice < 7:
        write_set.set_values(True, node, {**values, "id": rng.randrange(5_000)})
    elif choice == 7:
        write_set.set_values(False, rng.choice(links), values)
    elif choice == 8:
        change = rng.choice([write_set.add_node_label, write_set.remove_node_label])
        change(rng.choice(nodes[:5]), rng.choice("AB"))
    elif choice == 9:
        write_set.delete_relationship(rng.choice(links))
    else:
        write_set.delete_node(node)
        for link in root.expander("both", None)(node)[0]:
            write_set.delete_relationship(link)
    return write_set


def entries(root: Root) -> dict[str, list[int]]:
    return {name: list(found.walk(b"", b"\xff" * 9)) for name, found in root.ranges.items()}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(len(POOLS)))
def test_transactions_together_do_what_they_do_one_by_one(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    rng, leader, follower = random.Random(seed), indexed_root(), indexed_root()
    operations: set[str] = set()
    valid_steps = apply._valid_steps

    def noted(root: Root, write_set: WriteSet, partial: bool) -> list[object]:
        steps = valid_steps(root, write_set, partial)
        operations.update(type(step).__name__ for step in steps if root is follower)
        return steps

    monkeypatch.setattr(apply, "_valid_steps", noted)
    for keys in ("pq", "pqzyx", "pq"):  # the second round brings new names
        together = WriteSet(is_checked=True)
        for _ in range(700):
            write_set = transaction(rng, leader, keys, POOLS[seed])
            with suppress(GraphError):
                leader.apply(write_set)
                together.extend(decode_logged(pack(write_set)))
        follower.apply(together)
        assert digest(follower) == digest(leader)
        assert list(follower.key_names.names) == list(leader.key_names.names)
        assert entries(follower) == entries(leader)
    assert len(operations & {"CreateNodes", "JoinedRelationships", "DeleteNodes"}) == 3


@pytest.mark.parametrize(
    "wrong",
    [
        NodeValue(9_999, "p", 1),
        NodeDeleted(9_999),
        NewRelationship(0, "R", 0, 9_999, {}),
        NewNode(0, (), {}),
        NewNode(1, (), {}),
    ],
)
def test_a_graph_that_has_diverged_refuses_them(wrong: object) -> None:
    root = Root.empty()
    root.apply(WriteSet([NewNode(0, (), {"p": 1}), NewRelationship(5, "R", 0, 0, {})]))
    before = digest(root)
    with pytest.raises(GraphError):
        root.apply(WriteSet([*(NewNode(n, (), {}) for n in range(1, 200)), wrong], is_checked=True))
    assert digest(root) == before


@pytest.mark.parametrize("value", [*VALUES, *NESTED, float("inf"), uuid.UUID(int=7), [0.5] * 20])
def test_the_packed_form_keeps_a_value_and_its_type(value: object) -> None:
    write_set = WriteSet([NewNode(1, ("A",), {"p": value, "q": 1}), NodeValue(1, "p", value)])
    assert encode(decode_logged(pack(write_set))) == encode(write_set)


def test_the_packed_form_keeps_the_changes_of_a_backlog() -> None:
    triggers = Enqueue("audit", Firing(b"events", "ada", ("reader",))), Dequeue("audit", 7)
    write_set = WriteSet([NodeDeleted(1)], triggers=triggers)
    assert decode_logged(pack(write_set)) == write_set


def test_what_the_packed_form_cannot_say_is_not_packed() -> None:
    columns = WriteSet()
    columns.delete_nodes([1, 2])
    small = [NodeDeleted(1)]
    others = [WriteSet([NodeValue(1, "p", text)]) for text in ("\ud800", "x" * 70_000)]
    for write_set in (columns, WriteSet(small, capture=b"x"), *others):
        assert pack(write_set) is None
        assert encode(decode_logged(encode(write_set))) == encode(write_set)


def test_the_packed_form_is_fixed_and_its_damage_is_found() -> None:
    data = pack(WriteSet([NewNode(1, ("A",), {"p": 2}), NodeDeleted(1)]))
    assert data[:-4].hex() == "5250929294010191a14181a1700292070190"
    for place in range(len(data)):
        for damaged in (data[:place], data[:place] + bytes([data[place] ^ 4]) + data[place + 1 :]):
            with pytest.raises(CorruptionError):
                decode_logged(damaged)
