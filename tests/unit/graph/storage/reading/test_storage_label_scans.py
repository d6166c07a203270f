"""A scan finds all nodes of a label that has a bitmap in some chunks and is sparse in others."""

import numpy as np
import pytest

from rayft.graph.errors import ConstraintError
from rayft.graph.storage.schema import EXISTS, KEY, UNIQUE, ConstraintSpec
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import Vector

FREQUENT = np.flatnonzero(np.arange(10 * 4_096) % 10) + 4_096


@pytest.mark.parametrize("limit", [1_000, 4_095, 4_096, 8_192])
@pytest.mark.parametrize("rare", [np.array([1]), np.arange(2_000) * 20 + 100_000])
def test_a_short_page_of_the_bitmap_loses_no_nodes(rare, limit):
    root, many_labels = Root.empty(), tuple(f"L{number}" for number in range(300))
    for ids, labels in ((np.array([0]), many_labels), (rare, ("X",)), (FREQUENT, ("X",))):
        write_set = WriteSet()
        write_set.create_nodes(ids, labels, {})
        root.apply(write_set)
    assert root.labels_members.sparse.total(root.label_id("X")) == len(rare)
    found, start = [], 0
    while start is not None:
        page, start = root.scan_nodes("X", start, limit)
        assert 0 < len(page) <= limit
        found.append(page)
    assert np.array_equal(np.concatenate(found), np.union1d(rare, FREQUENT))


@pytest.mark.parametrize("kind", [UNIQUE, KEY, EXISTS])
def test_a_logged_constraint_applies_although_the_scan_of_its_leader_missed_nodes(kind):
    root, nodes, constraint = Root.empty(), WriteSet(), WriteSet()
    nodes.create_nodes(np.arange(3), ("X",), {"i": Vector.from_values([1, 1, None])})
    root.apply(nodes)
    constraint.create_constraint(ConstraintSpec("X", ("i",), kind))
    with pytest.raises(ConstraintError):
        root.apply(constraint)
    constraint.is_checked = True
    assert root.apply(constraint).constraints_added == 1
