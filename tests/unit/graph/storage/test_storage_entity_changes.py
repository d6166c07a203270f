"""Changes of single entities against the columnar operations that mean the same."""

import random
from collections import Counter
from typing import Any

import pytest

from rayft.graph.errors import ConflictError, GraphError
from rayft.graph.storage import write_set_codec
from rayft.graph.storage.digest import digest
from rayft.graph.storage.schema import ConstraintSpec, IndexSpec
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet, checked_values
from rayft.graph.storage.write_set_codec import decode, encode

pytestmark = pytest.mark.extended(needs="generated cases")

VALUES = [None, 0, 1, 2, 1.0, 2.5, True, False, "", "a", "\N{SNOWMAN}", [1, 2], b"x"]


def constrained_root() -> Root:
    schema = WriteSet()
    schema.create_constraint(ConstraintSpec("A", ("p",)))
    schema.create_constraint(ConstraintSpec("B", ("p", "q")))
    schema.create_constraint(ConstraintSpec("C", ("q",), "exists"))
    schema.create_constraint(ConstraintSpec("C", ("r",), "type", type="INTEGER"))
    schema.create_constraint(ConstraintSpec("R", ("p",), entity="relationship"))
    schema.create_index(IndexSpec("B", ("r",)))
    root = Root.empty()
    root.apply(schema)
    return root


def random_write_set(rng: random.Random, root: Root) -> WriteSet:
    """A few changes, mostly of entities that exist."""
    nodes = [*root.scan_nodes(None, 0, 100)[0].tolist(), root.next_node_id]
    links = [*root.scan_relationships(None, 0, 100)[0].tolist(), root.next_relationship_id]
    new_node, new_link = nodes[-1], links[-1]
    write_set = WriteSet()
    for _ in range(rng.randint(1, 4)):
        node, link, label = rng.choice(nodes), rng.choice(links), rng.choice("ABC")
        key, value = rng.choice("pqr"), rng.choice(VALUES)
        properties = {key: rng.choice(VALUES) for key in rng.sample("pqr", rng.randint(0, 3))}
        match rng.randrange(10):
            case 0:
                write_set.create_node(new_node, tuple(rng.sample("ABC", 2)), properties)
                new_node += rng.random() < 0.9
            case 1:
                ends = node, rng.choice(nodes)
                write_set.create_relationship(new_link, rng.choice("RS"), *ends, properties)
                new_link += rng.random() < 0.9
            case 2 | 3:
                write_set.set_values(True, node, checked_values({key: value}))
            case 4:
                write_set.set_values(False, link, checked_values({key: value}))
            case 5:
                write_set.add_node_label(node, label)
            case 6:
                write_set.remove_node_label(node, label)
            case 7 | 8:
                write_set.delete_node(node)
            case 9:
                write_set.delete_relationship(link)
    return write_set


def outcome_of(root: Root, write_set: WriteSet, partial: bool) -> Any:
    try:
        counters = root.apply(write_set, partial=partial)
        if partial:
            root.check(write_set)
    except ConflictError as error:  # of several missing entities, any one may be named
        kind, id = error.entity
        assert not (root.has_node if kind == "node" else root.has_relationship)(id)
        return type(error), "missing"
    except GraphError as error:
        return type(error), str(error)
    return counters


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(2))
def test_entity_changes_do_what_operations_of_one_row_do(seed: int, monkeypatch) -> None:
    if seed % 2:
        monkeypatch.setattr("rayft.graph.storage.writes.outcome._FEW_ROWS", 0)
    rng, root = random.Random(seed), constrained_root()
    first = WriteSet()
    for number in range(12):
        first.create_node(number, ("ABC"[number % 3],), {"p": number, "q": number % 2})
        first.create_relationship(number, "RS"[number % 2], number // 2, number // 3, {"p": number})
    root.apply(first)
    refused: Counter[bool] = Counter()
    for _ in range(150):
        write_set, partial = random_write_set(rng, root), rng.random() < 0.3
        columnar = WriteSet([*write_set.operations])
        assert columnar.entity_changes is None
        by_cells, by_columns = root.fork(), root.fork()
        outcome = outcome_of(by_cells, write_set, partial)
        assert outcome == outcome_of(by_columns, columnar, partial), write_set
        assert digest(by_cells) == digest(by_columns)
        assert decode(encode(write_set)) == decode(encode(columnar)) == write_set
        refused[isinstance(outcome, tuple)] += 1
        if not isinstance(outcome, tuple):
            root = by_cells
    assert min(refused[True], refused[False]) > 20


def test_a_valid_small_write_set_needs_no_columns(monkeypatch: pytest.MonkeyPatch) -> None:
    root = constrained_root()
    monkeypatch.delattr(write_set_codec, "np")
    monkeypatch.delattr(WriteSet, "operations")
    first, second = WriteSet(), WriteSet()
    first.create_node(0, ("A", "C"), {"p": 1, "q": "x"})
    first.create_node(1, ("A",), {"p": 2.5, "q": True})
    first.create_relationship(0, "R", 0, 1, {"p": [1]})
    second.set_values(True, 1, {"p": 1})  # the key of a node that the same write set deletes
    second.delete_node(0)
    second.delete_relationship(0)
    for write_set in (first, second):
        root.apply(decode(encode(write_set)))
    assert (root.node_count, root.relationship_count) == (1, 0)
    assert root.node_properties(1) == {"p": 1, "q": True}
