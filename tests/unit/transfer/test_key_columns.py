"""Columns that stay columns: cells of frames, ids of files, and keys that the graph looks up."""

from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa
import pytest

from rayft.client.errors import QueryError
from rayft.frames.typed_cells import arrow_vector, pandas_vector
from rayft.transfer import existing
from rayft.transfer.entity_batches import Keys, NodeIdentity
from rayft.transfer.existing import SEVERAL, Existing
from rayft.transfer.id_table import NOWHERE, IdTable
from tests.unit.transfer.graph_stand_in import Graph


@pytest.mark.parametrize(
    ("values", "kind"),
    [
        ([1, None, -3], pa.int8()),
        ([2**63 - 1, 0, None], pa.uint64()),
        ([0.5, None, float("inf")], pa.float32()),
        ([True, None, False], pa.bool_()),
        (["ä", None, ""], pa.string()),
        (["a\0b", "", None], pa.large_string()),
        (["longer than twelve bytes", None, "b"], pa.string_view()),
    ],
)
def test_any_slice_of_an_array_is_a_vector(values: list[Any], kind: Any) -> None:
    array = pa.chunked_array([values * 4, values], kind)
    for start, stop in ((0, 15), (1, 2), (7, 14), (9, 10)):
        vector = arrow_vector(array.slice(start, stop - start))
        assert repr(vector.to_list()) == repr((values * 5)[start:stop])


def test_integers_beyond_64_bits_are_no_vector() -> None:
    assert arrow_vector(pa.array([2**63], pa.uint64())) is None
    assert pandas_vector(pd.Series([2**63], dtype="uint64")) is None


@pytest.mark.parametrize(
    ("value", "dtype"),
    [(2**53 + 1, "Int64"), (0.5, "float64"), (True, "boolean"), (2**53 + 1, "int64[pyarrow]")],
)
def test_a_series_keeps_its_gaps(value: Any, dtype: str) -> None:
    assert (
        repr(pandas_vector(pd.Series([None, value], dtype=dtype)).to_list()) == f"[None, {value}]"
    )


@pytest.mark.parametrize("least", [0, -1])
def test_an_integer_is_the_id_that_its_text_is(least: int) -> None:
    numbers = [least, 9, 10, *(10**n - less for n in range(2, 19) for less in (0, 1)), 2**63 - 1]
    table = IdTable()
    assert table.add(Keys("", np.array(numbers)), 0).all()
    table.add_graph_ids(np.arange(len(numbers)))
    found = table.find(Keys("", [*map(str, numbers), "09"]))
    assert found.tolist() == [*range(len(numbers)), NOWHERE]


def test_a_text_that_only_resembles_a_number_is_another_id() -> None:
    texts = ["7", "07", "7 ", "+7", "7.0", "7a", "6:", "70", "0", "00", "", "\x07", "\u0667"]
    texts += [str(number) for number in (2**63 + 7, 2**64 + 7, 10**19 - 1, 10**19 + 7)]
    table = IdTable()
    assert table.add(Keys("", texts), 0).all()
    ids = np.arange(len(texts)) * 2
    table.add_graph_ids(ids)
    assert table.find(Keys("", texts[::-1])).tolist() == ids[::-1].tolist()
    assert table.find(Keys("", np.array([70, 0, 7, 8]))).tolist() == [14, 16, 0, NOWHERE]


class Watched(Graph):
    def __init__(self) -> None:
        super().__init__()
        self.listed = 0  # keys that were sent in lists

    def run(self, text: str, parameters: dict[str, Any], name: str = "") -> list[list[Any]]:
        self.listed += len(values) if isinstance(values := parameters.get("values"), list) else 0
        return super().run(text, parameters, name)


@pytest.mark.parametrize("as_text", [False, True], ids=["integers", "texts"])
@pytest.mark.parametrize("way", ["column", "no index", "both types", "refused call"])
def test_keys_find_their_nodes(way: str, as_text: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    graph, stored = Watched(), [*range(-5, 95), 7]
    values = [str(key) if as_text != (way == "both types" and key > 50) else key for key in stored]
    graph.run("UNWIND $keys AS key CREATE (:A {k: key})", {"keys": values})
    if way != "no index":
        graph.run("CREATE INDEX FOR (a:A) ON (a.k)", {})
    if way == "refused call":
        monkeypatch.setattr(existing, "_FIND", existing._FIND.replace("find", "unknown"))
    monkeypatch.setattr(existing, "_KEYS_A_CALL", dict.fromkeys(existing._KEYS_A_CALL, 40))
    for asked in ([*range(99, -9, -1), 3], [2**62, 8, -(2**63)]):
        identity = NodeIdentity("A", ("k",), ("string" if as_text else "long",))
        keys = Keys("", [*map(str, asked)] if as_text else np.array(asked), identity)
        wanted = [SEVERAL if k == 7 else k + 5 if k in stored else NOWHERE for k in asked]
        assert Existing(graph).nodes_with(keys).tolist() == wanted
    assert bool(graph.listed) is (way != "column")


@pytest.mark.parametrize("has_index", [False, True])
def test_short_and_long_columns_are_looked_up_together(has_index, monkeypatch):
    monkeypatch.setattr(existing, "_SHARED_KEYS_MAX", 3)
    graph, identity = Graph(), NodeIdentity("A", ("k",), ("long",))
    graph.run("UNWIND range(10, 19) AS key CREATE (:A {k: key})", {})
    if has_index:
        graph.run("CREATE INDEX FOR (a:A) ON (a.k)", {})
    asked = [[14, 13, 12, 11], [19, 5, 19, 10], [15, 16, 17, 18, 99], [12]]
    found = Existing(graph).nodes_with_each([Keys("", np.array(one), identity) for one in asked])
    expected = [[4, 3, 2, 1], [9, NOWHERE, 9, 0], [5, 6, 7, 8, NOWHERE], [2]]
    assert [ids.tolist() for ids in found] == expected


@pytest.mark.parametrize("data", [None, "text", b"", b"\0\0\0\0\1\0\0", b"\xff\xff\xff\xff\1\0\3"])
def test_what_is_no_column_of_keys_is_refused(data: Any) -> None:
    with pytest.raises(QueryError, match="needs a byte array that encodes a column"):
        Graph().run("CALL rayft.import.find('A', 'k', $v) YIELD ids RETURN ids", {"v": data})
