"""Dates stay integers from the text of a file to a table of Arrow, with the values of objects."""

from datetime import UTC, date, datetime
from unittest.mock import patch

import numpy as np
import pytest

from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.bolt.columns import decode_columns, encode_columns
from rayft.bolt.hydration import graph_hook
from rayft.bolt.packstream import unpack
from rayft.frames.arrow_tables import ArrowColumns
from rayft.graph.storage.cells import temporal_cells
from rayft.graph.storage.cells.heap import Heap
from rayft.graph.storage.cells.tagged_cells import encode_vector
from rayft.graph.values.temporal.vector import TemporalVector, pack
from rayft.graph.values.vector import Vector
from rayft.transfer.tables.csv_columns import ImportColumn
from rayft.transfer.typed_text import TextConventions

DIALECT = DIALECTS[9]
USUAL = [
    ("date", ["2024-02-29", "0001-01-01", "9999-12-31", None, ""]),
    ("localdatetime", [None, "1969-12-31 23:59:59.999999999", "2024-01-01T00:00"]),
    ("datetime", ["2024-03-31T02:30:00.120Z", "1900-01-01T10:00:00"]),
    ("datetime", ["2024-01-01T10:00:00+05:30", "2024-01-01T10:00:00-00:30", None]),
    ("datetime", ["2024-01-01 10:00:00.5-08", "2024-01-01T10:00+0100"]),
]
ODD = [
    *("2023-02-29", "0000-01-01", "2024-13-01", "2024-01-00", "2024/01/02", "2024-01-0\u0661", "x"),
    *("2024-01-01T24:00", "2024-01-01T10:60", "2024-01-01x10:00", "2024-01-01T10:00:00+19:00"),
    *("2024-01-01T10:00:00,05:30", "2024-01-01T10:00:60", "2024-01-01T10:00Z", "2024-01-01"),
]


def without_objects():
    return patch.object(TemporalVector, "_made", None)


@pytest.mark.parametrize("zone", ["Z", "Europe/Paris"])
@pytest.mark.parametrize(("kind", "texts"), USUAL)
def test_a_column_of_a_file_is_read_as_its_single_cells_are(kind, texts, zone):
    column = ImportColumn("at", type=kind, reading=TextConventions(timezone=zone))
    assert zone != "Z" or isinstance(column.vector(texts * 20)[0], TemporalVector)
    for odd in (None, *ODD):
        (few, wrong), (many, errors) = (column.vector([odd, *texts * n]) for n in (1, 20))
        assert (repr(many.to_list()[: len(few)]), errors) == (repr(few.to_list()), wrong)


DAYS = [date.min, date(1969, 12, 31), None, date.max]
MOMENTS = [datetime.min, datetime(1969, 12, 31, 23, 59, 59, 1), None, datetime.max]


@pytest.mark.parametrize("keeps_misfits", [False, True])
@pytest.mark.parametrize(
    ("kind", "cells"),
    [("native", DAYS), ("date", DAYS), ("native", MOMENTS), ("localdatetime", DAYS + MOMENTS)],
)
def test_a_column_of_a_workbook_is_read_as_its_single_cells_are(kind, cells, keeps_misfits):
    column = ImportColumn("at", type=kind, keeps_misfits=keeps_misfits)
    assert isinstance(column.vector(cells)[0], TemporalVector)
    for odd in (None, DAYS[1], MOMENTS[1], datetime(2024, 1, 1, tzinfo=UTC)):
        singles = [column.vector([cell, 1.5]) for cell in (odd, *cells)]
        expected = [vector.to_list()[0] for vector, _ in singles]
        assert repr(column.vector([odd, *cells])[0].to_list()) == repr(expected)


def table(*messages):
    columns = ArrowColumns(["at", "n"])
    for body in messages:
        columns.add_columns(*decode_columns(body, DIALECT))
    return columns.table()


def message(column, with_lists=True):
    columns = [column, list(range(len(column)))]
    return encode_columns(columns, len(column), DIALECT, with_lists=with_lists)[2:-2]


NAMED = [f"2024-10-27T02:30+0{hours}:00[Europe/Paris]" for hours in (1, 2)]


@pytest.mark.parametrize(("kind", "texts"), [*USUAL, ("datetime", NAMED)])
def test_cells_reach_arrow_without_objects(kind, texts):
    values = ImportColumn("at", type=kind).vector(texts)[0].to_list()
    plain, text = message(values), message(["text"])
    expected = table(plain)
    with without_objects():
        typed = message(pack(values))
        assert table(typed) == expected
    assert table(typed, text) == table(plain, text)
    assert len({repr(decode_columns(m, DIALECT)[1][0].values()) for m in (typed, plain)}) == 1
    # The handle of release 0.5.0 reads the columns as any other list.
    old = message(pack(values), with_lists=False)
    lists = (unpack(body, 3, hook=graph_hook(DIALECT))[0][0][::2] for body in (old, plain))
    assert len(set(map(repr, lists))) == 1


def test_the_first_read_of_a_written_column_encodes_no_value_again():
    heap, column = Heap(), ImportColumn("at", type="date")
    written = [column.vector([f"{2000 + i}-01-{day}" for i in range(70)])[0] for day in (10, 11)]
    numbers = np.concatenate([encode_vector(each, heap)[1] for each in written])
    with patch.object(temporal_cells, "encode_value", None):
        assert (
            temporal_cells.temporal_cells(heap, numbers).cells == Vector.concat(written).cells
        ).all()
