"""Records of CSV and JSON Lines by columns, and the table of ids."""

import io
import json
from itertools import product
from random import Random
from unittest.mock import Mock

import numpy as np
import pyarrow.csv
import pytest

from rayft.actors.base.csv_reader import BadRecord
from rayft.frames.text_cells import TextCells
from rayft.transfer import id_table
from rayft.transfer.entity_batches import Keys
from rayft.transfer.id_table import NOWHERE, IdTable
from rayft.transfer.tables import csv_blocks, json_blocks
from rayft.transfer.tables.cell_forms import PATTERNS
from rayft.transfer.text_files import TextFile

pytestmark = pytest.mark.extended(needs="generated cases")


def test_records_by_columns() -> None:
    text = 'a, "b" \n \n,\n"",\n"c\r\nd"\n1,2,3\n"e"f,"\n4,5,\n'
    (block,) = csv_blocks.read_blocks(io.StringIO(text, newline=""), ",", 2)
    assert list(map(list, block.columns)) == [["a", "", "c\r\nd", "4"], ["b", None, None, "5"]]
    assert block.lines.tolist() == [1, 4, 5, 9]
    assert [(line, why[:15]) for line, why in block.broken] == [
        (7, "the row has 3 c"),
        (8, "text follows th"),
    ]


CELLS = ["", '""', "a", " é ", '"a,b"', '"c\r\nd"', '"""e"""', "NULL", "\ufeff", "\0"]
RARE_CELLS = ['"NULL"', '" f"', '"g\xa0"', ' "h"', '"i"j', 'k"', '"', "\n", "\r", ","]


def records_of(text: str, protected: frozenset[str]) -> list:
    """The lines and cells of a text."""
    found = []
    try:
        for block in csv_blocks.read_blocks(io.StringIO(text, ""), ",", 2, protected=protected):
            cells = [[(type(cell), cell) for cell in column] for column in block.columns]
            found.append((block.lines.tolist(), cells, list(block.broken)))
    except BadRecord as error:
        found.append(error.line)
    return found


def test_arrow_reads_the_same_records(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(csv_blocks, "BLOCK_CHARS", 20)
    random = Random(1)
    cases = []
    for _ in range(300):
        cells = random.choices(CELLS * 10 + RARE_CELLS, k=16)
        lines = list(map(",".join, zip(cells[::2], cells[1::2], strict=True)))
        lines.insert(random.randrange(9), "")
        protected = csv_blocks.NULL_WORDS | {random.choice(["", "NULL"])}
        cases.append((random.choice(["\n", "\r\n"]).join(lines), protected))
    read_csv = Mock(wraps=pyarrow.csv.open_csv)
    monkeypatch.setattr(csv_blocks.arrow_csv, "open_csv", read_csv)
    with_arrow = [records_of(*case) for case in cases]
    assert read_csv.call_count > 600
    monkeypatch.setattr(csv_blocks, "_regular_block", lambda *arguments: None)
    for case, found in zip(cases, with_arrow, strict=True):
        assert records_of(*case) == found


@pytest.mark.parametrize(
    ("line", "is_for_arrow"),
    [
        ('{"n": -0, "x": 5.0, "s": "2020-01-01"}', True),
        ('{"s": null}', True),
        ('{"x": 5}', True),
        ('{"l": [1, 2.5], "t": ["a", ""]}', True),
        ('{"l": [], "t": [null]}', True),
        ('{"l": [Inf]}', False),
        ('{"l": [[1.5]]}', False),
        ('{"t": "a"}', False),
        ('{"t": [1]}', False),
        ('{"x": Inf}', False),
        ('{"n": 1.0}', False),
        ('{"n": 99999999999999999999}', False),
        ('{"n": 1, "n": 2}', False),
        ('{"s": 7}', False),
        ('{"s": "\\udc00"}', False),
        ('{"other": 1}', False),
        ('{"n": 1} {"n": 2}', False),
        ("null", False),
    ],
)
def test_arrow_reads_only_plain_json_lines(line, is_for_arrow, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(json_blocks, "BLOCK_ROWS", 1)
    path = tmp_path / "rows.jsonl"
    path.write_text(f'{{"n": 1, "x": 1.5, "s": "é", "l": [0.5], "t": ["b"]}}\n\n{line}\n', "utf-8")
    _, second = json_blocks.JsonLines(TextFile(path, "utf-8")).batches()
    assert isinstance(second, tuple) is is_for_arrow
    if is_for_arrow:
        expected = list(map(json.loads(line).get, "nxslt"))
        assert repr([cell for (cell,) in second[1].values()]) == repr(expected)
        assert second[0].tolist() == [3]


def test_patterns_mean_the_same_to_arrow() -> None:
    random = Random(3)
    parts = ["2020", "01", "12", "000", "true", "falſe", "May", "10:11", *"1-/.,:Te٣−'Z\xa0"]
    texts = ["".join(random.choices(parts, k=random.randint(1, 5))) for _ in range(20_000)]
    texts += ["2020-01-12", "2020-01/12", "1/12/2020", "12/1/2020 10:11 PM", "2020-01-12T10:11Z"]
    cells = TextCells.of([*texts, "1\n", None])
    for pattern in PATTERNS.values():
        expected = [text is not None and bool(pattern.fullmatch(text)) for text in cells]
        assert any(expected) and cells.matching(pattern).tolist() == expected


def written(number: int) -> str:
    """Ids of all lengths, some of which differ at their ends alone."""
    return f"{number}{('', chr(0), 'ü', ' of fifteen', ' of many characters')[number % 5]}"


@pytest.mark.sampled(1)
@pytest.mark.parametrize("memory_bytes", [2**20, 2**30])
def test_ids_are_found_again(monkeypatch: pytest.MonkeyPatch, memory_bytes: int) -> None:
    monkeypatch.setattr(id_table, "machine_bytes", lambda: memory_bytes)
    random, model = Random(2), {}
    table = IdTable()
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
