"""A column in Arrow's buffers gives the same values, errors and hashes as its single cells."""

from dataclasses import replace
from datetime import UTC, date, datetime
from random import Random

import numpy as np
import pyarrow as pa
import pytest

from rayft.frames.arrow_values import array_cells, array_values
from rayft.frames.text_cells import TextCells
from rayft.frames.typed_cells import TypedCells
from rayft.graph.values.nested.lists import ListVector
from rayft.transfer.entity_batches import id_text
from rayft.transfer.mapping.cell_hashes import cell_hashes
from rayft.transfer.tables.cell_forms import forms_of_text
from rayft.transfer.tables.csv_columns import NATIVE, ImportColumn
from rayft.transfer.tables.declared_columns import with_declared_type
from rayft.transfer.tables.table import Table
from rayft.transfer.tables.type_guess import TypeGuess

VALUES = {
    "long": [0, -7, 2**63 - 1],
    "double": [0.5, 7.0, -0.0, 1e-5, 1e22, 12345678.5, float("inf"), 0.1 + 0.2],
    "boolean": [True, False],
    "string": ["", " a", "é", "7"],
    "date": [date(1, 1, 1), date(2024, 2, 29)],
    "datetime": [datetime(1969, 1, 2, 3, 4, 5, 600, UTC), datetime(2024, 1, 1, tzinfo=UTC)],
}
ODD_TEXTS = ["", " 1", "+1", "1.0", "0x1F", "1e3", "nan", "9" * 20, "2023-02-29", "0000-01-01"]


def lists_of(members: list) -> list:
    random = Random(1)
    return [random.choices(members, k=size) if size < 5 else None for size in [*range(6)] * 120]


def assert_as_single_cells(column: ImportColumn, cells) -> bool:
    """Returns whether the column's lists have stayed in one vector."""
    vector, wrong = column.vector(cells)
    for row, (cell, found) in enumerate(zip(cells, vector.to_list(), strict=True)):
        try:
            expected = None if cell is None else column.value(cell), None
        except ValueError as error:
            expected = None, str(error)
        assert repr((found, wrong.get(row))) == repr(expected)
    return isinstance(vector, ListVector)


@pytest.mark.parametrize("kind", VALUES)
def test_typed_lists(kind: str) -> None:
    array = pa.array(lists_of(VALUES[kind]))[3:]
    cells = array_cells(array)
    assert repr(list(cells)) == repr(array_values(array))
    native = ImportColumn("a", type=NATIVE)
    assert assert_as_single_cells(native, cells)
    for wanted in ("long[]", "double[]", "string[]"):
        assert_as_single_cells(ImportColumn("a", type=wanted), cells)
        assert_as_single_cells(with_declared_type(native, wanted), cells)


@pytest.mark.parametrize("odd", [[None], [[1]]])
def test_lists_that_need_the_option_for_nested_values_are_checked(odd: list) -> None:
    assert not isinstance(array_cells(pa.array(lists_of(odd))), TypedCells)


@pytest.mark.parametrize("kind", VALUES)
def test_lists_in_text(kind: str) -> None:
    texts = list(map(id_text, VALUES[kind]))
    lists = [one if one is None else ";".join(one) for one in lists_of(texts)]
    column = ImportColumn("a", type=f"{kind}[]")
    assert assert_as_single_cells(column, TextCells.picked(lists)) or kind == "boolean"
    for odd in ODD_TEXTS:
        cells = TextCells.picked([*lists[: None if kind == "string" else 24], f"{texts[1]};{odd}"])
        assert_as_single_cells(column, cells)
        assert_as_single_cells(replace(column, trims_members=True), cells)
        assert_as_single_cells(with_declared_type(column, column.type), cells)


@pytest.mark.parametrize("odd", ODD_TEXTS)
def test_dates_in_text(odd: str) -> None:
    cells = TextCells.picked(["2024-02-29", None, odd, odd])
    assert_as_single_cells(ImportColumn("a", type="date"), cells)


@pytest.mark.parametrize("kind", VALUES)
def test_hashes_do_not_depend_on_the_form(kind: str) -> None:
    def hashes(cells) -> list[int]:
        return cell_hashes(cells, frozenset()).tolist()

    typed = array_cells(pa.array([*VALUES[kind], None]))
    texts = [cell if cell is None else id_text(cell) for cell in typed]
    assert hashes(typed) == hashes(list(typed)) == hashes(texts)
    assert len(set(hashes(typed))) == len(typed)
    lists = array_cells(pa.array(lists_of(VALUES[kind])))
    assert hashes(lists) == hashes(list(lists))
    assert len(set(hashes(lists))) == len(set(map(repr, lists)))


def test_a_column_has_the_forms_that_all_its_cells_have() -> None:
    texts = [
        "0",
        "7",
        "07",
        "-7",
        "1.000",
        "9" * 18,
        "9" * 19,
        "1:",
        "/1",
        "2024-01-31",
        "2024/01/31",
    ]
    texts += ["2024-01-3x", "31-01-2024", "39-01-2024", "01-31-2024", "2024-01-31 1:00", "2024-01-"]
    table = Table("t", "t", ["a"], 2)
    table.is_typed_in = True
    for cells in ([first, second] for first in texts for second in texts):
        guess = TypeGuess(table, None)
        guess.see(np.arange(2), TextCells.picked(cells))
        assert set(guess._forms) == set(forms_of_text(cells[0])) & set(forms_of_text(cells[1])), (
            cells
        )
