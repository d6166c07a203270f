"""The table that tells which keys an entity has."""

import numpy as np
import pytest

from rayft.graph.storage.cells.tables import CellTable, by_name
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import Vector
from tests.support.block_store import BlockStore

IDS = np.arange(0, 9_000, 3)


def graph(rare_keys: int = 0) -> Root:
    root = Root.empty()
    write_set = WriteSet()
    some = Vector.from_values([None if id % 2 else 0 for id in IDS.tolist()])
    write_set.create_nodes(IDS, (), {"n": Vector.from_values(IDS.tolist()), "some": some})
    for number in range(rare_keys):
        write_set.set_values(True, 3 * number, {f"rare{number}": number})
    root.apply(write_set)
    return root


def test_states_that_are_read_after_their_fork_share_one_list_of_keys(monkeypatch) -> None:
    root = BlockStore().reopened(graph())
    built = []
    build = CellTable._build_dense_names
    monkeypatch.setattr(
        CellTable, "_build_dense_names", lambda table: built.append(1) or build(table)
    )
    for value in range(20):
        write_set = WriteSet()
        write_set.set_values(True, 3, {"n": value + 4})
        earlier = root
        root = earlier.fork()
        root.apply(write_set)
        assert earlier.node_properties(3) == {"n": value + 3}
    assert len(built) <= 2


@pytest.mark.parametrize("rare_keys", [0, 300])
@pytest.mark.parametrize("ids", [IDS, IDS[::-7], np.array([3, 1, 3]), IDS[:0]], ids=len)
def test_the_holders_of_each_key_are_those_of_its_cells(ids, rare_keys) -> None:
    table = graph(rare_keys).node_columns
    expected = [(name, rows.tolist()) for name, rows in by_name(*table.held(ids))]
    assert [(name, rows.tolist()) for name, rows in table.holders_by_name(ids)] == expected
