"""Records that are read by columns are those that are read one by one."""

from __future__ import annotations

import io
from itertools import product
from random import Random
from typing import Any

import numpy as np
import pytest

from rayft.actors.tools.transfer.entity_batches import Keys
from rayft.actors.tools.transfer.id_table import NOWHERE, IdTable
from rayft.actors.tools.transfer.tables import csv_blocks
from rayft.actors.tools.transfer.tables.csv_records import BadRecord, records

CELLS = ("a", "", '"x"', '""', '"a,b"', '"a""b"', '"q\nr"', "é")
ANYTHING = (*CELLS, ",", ",", "\n", "\r\n", "\r", '"', " ")


def one_by_one(text: str, width: int) -> list[Any]:
    found: list[Any] = []
    try:
        for line, cells in records(io.StringIO(text, newline=""), ","):
            if isinstance(cells, str) or any(cell is not None for cell in cells[width:]):
                found.append((line, "broken"))
            else:
                found.append((line, *(cells + [None] * width)[:width]))
    except BadRecord as error:
        return [error.line]
    return found


def by_columns(text: str, width: int) -> list[Any]:
    file = io.TextIOWrapper(io.BytesIO(text.encode()), "utf-8", newline="")
    found: list[Any] = []
    try:
        for block in csv_blocks.read_blocks(file, ",", width):
            found += zip(block.lines.tolist(), *block.columns, strict=True)
            found += [(line, "broken") for line, _ in block.broken]
    except BadRecord as error:
        return [error.line]
    return sorted(found, key=lambda row: row[0])


def test_both_ways_give_the_same_records(monkeypatch: pytest.MonkeyPatch) -> None:
    random, regular = Random(1), 0
    for _ in range(1_000):
        monkeypatch.setattr(csv_blocks, "BLOCK_CHARS", random.choice([3, 10, 1_000]))
        width = random.randint(1, 3)
        if random.random() < 0.3:
            text = "".join(random.choices(ANYTHING, k=random.randrange(20)))
        else:
            end = random.choice(["\n", "\r\n"])
            rows = [random.choices(CELLS, k=width) for _ in range(random.randrange(8))]
            text = end.join(",".join(row) for row in rows)
        assert by_columns(text, width) == one_by_one(text, width), repr(text)
        regular += csv_blocks.regular_columns(text, ",", width) is not None
    assert regular > 300


def written(number: int) -> str:
    """Ids of all lengths, some of which differ at their ends alone."""
    return f"{number}{('', chr(0), 'ü', ' of fifteen', ' of many characters')[number % 5]}"


def test_ids_are_found_again() -> None:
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
