"""Records of CSV files by columns, and the table of ids."""

from __future__ import annotations

import io
from itertools import product
from random import Random

import numpy as np
import pytest

from rayft.actors.tools.transfer import id_table
from rayft.actors.tools.transfer.entity_batches import Keys
from rayft.actors.tools.transfer.id_table import NOWHERE, IdTable
from rayft.actors.tools.transfer.tables import csv_blocks

pytestmark = pytest.mark.extended(needs="generated cases")


def test_records_by_columns() -> None:
    text = 'a, "b" \n \n,\n"",\n"c\r\nd"\n1,2,3\n"e"f,"\n4,5,\n'
    (block,) = csv_blocks.read_blocks(io.StringIO(text, newline=""), ",", 2)
    assert block.columns == [["a", "", "c\r\nd", "4"], ["b", None, None, "5"]]
    assert block.lines.tolist() == [1, 4, 5, 9]
    assert [(line, why[:15]) for line, why in block.broken] == [
        (7, "the row has 3 c"),
        (8, "text follows th"),
    ]


def written(number: int) -> str:
    """Ids of all lengths, some of which differ at their ends alone."""
    return f"{number}{('', chr(0), 'ü', ' of fifteen', ' of many characters')[number % 5]}"


@pytest.mark.parametrize("memory_bytes", [2**20, 2**30])
def test_ids_are_found_again(monkeypatch: pytest.MonkeyPatch, memory_bytes: int) -> None:
    monkeypatch.setattr(id_table, "machine_bytes", lambda: memory_bytes)
    random, model = Random(2), {}
    with IdTable() as table:
        for batch in range(20):
            space = random.choice(["", "A"])
            texts = [written(random.randrange(60_000)) for _ in range(3_000)]
            new = [model.setdefault((space, text), len(model)) for text in texts]
            before = table.known
            fresh = table.add(Keys(space, texts), before)
            assert sorted({n for n in new if n >= before}) == [
                number for number, is_new in zip(new, fresh, strict=True) if is_new
            ]
            # The ids of the graph: with gaps, and a batch that was refused.
            first = NOWHERE if batch == 3 else table.known + 7 * (batch // 2)
            table.add_graph_ids(first + np.arange(fresh.sum()) * (first != NOWHERE))
            if batch == 3:
                refused = range(before, table.known)
        for space, barred in product(("", "A", "B"), ("none", chr(0))):
            texts = [text for n in range(0, 70_000, 7) if barred not in (text := written(n))]
            for text, found in zip(texts, table.find(Keys(space, texts)).tolist(), strict=True):
                number = model.get((space, text), -1)
                assert (found == NOWHERE) is (number < 0 or number in refused)
                assert found == NOWHERE or 0 <= found - number <= 7 * 20
        assert isinstance(table._rows.base, np.memmap) is (memory_bytes < 2**30)
