"""A schema that was changed step by step equals one that is built at once."""

from contextlib import suppress
from random import Random
from typing import Any

import pytest

from rayft.graph.errors import SchemaError
from rayft.graph.storage.schema import ConstraintSpec, IndexSpec, Schema
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet

pytestmark = pytest.mark.extended(needs="generated cases")


def _tables(schema: Schema) -> list[Any]:
    subjects = [(entity, label) for entity in ("node", "relationship") for label in "AB"]
    return [
        (schema.count, schema.key, schema.has_required, schema.vectors, schema.guarded),
        (schema.guarded_unique, schema.key_constraint_count),
        (schema.by_label, schema.by_type, schema._by_key, schema._by_form),
        [schema.described(*subject) for subject in subjects],
        schema.rules_on(subjects),
    ]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("few", [1, 6])
def test_indexes_and_constraints_come_and_go(monkeypatch: pytest.MonkeyPatch, few: int) -> None:
    monkeypatch.setattr("rayft.graph.storage.schema._FEW_RULES", few)
    random, root, write_set = Random(1), Root.empty(), WriteSet()
    write_set.create_node(0, ("A", "B"), {"x": 1, "y": 2})
    root.apply(write_set)
    for _ in range(1_000):
        write_set, name, choice = WriteSet(), f"n{random.randrange(12)}", random.choice
        place, entity = (choice("AB"), (choice("xy"),)), choice(["node", "node", "relationship"])
        index = IndexSpec(*place, choice(["range", "range", "text"]), name, entity)
        rule = ConstraintSpec(*place, choice(["unique", "key", "exists"]), name, entity)
        change, argument = choice(
            [
                (write_set.create_index, index),
                (write_set.create_constraint, rule),
                (write_set.drop_index, name),
                (write_set.drop_constraint, name),
            ]
        )
        change(argument)
        before, tables = root.schema, _tables(Schema(root.schema.indexes, root.schema.constraints))
        with suppress(SchemaError):
            root.apply(write_set)
        assert _tables(before) == tables
        sizes = {one.info.name: int(one.info.entity == "node") for one in root.schema.ordered}
        assert {name: entries.size for name, entries in root.ranges.items()} == sizes
