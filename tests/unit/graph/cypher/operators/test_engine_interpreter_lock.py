"""No statement gives all of its rows to one call of ``sorted``, which would stop all threads."""

import builtins
import sys
from collections import Counter
from random import Random
from typing import Any

import pytest

from rayft.graph.cypher.functions import aggregates_lists
from rayft.graph.storage.base import sorting
from rayft.graph.storage.base.sorting import ranks_in_pieces, sorted_in_pieces
from rayft.graph.values.nested import list_tables
from tests.unit.graph.engine_support import Graph

RUN_ITEMS = 64
ROWS = 3_000
NUMBERS = f"UNWIND range(0, {ROWS - 1}) AS i WITH i * 7 % {ROWS} AS n "


@pytest.fixture
def sizes(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Makes runs short, and records how many items each call of ``sorted`` gets."""
    found: list[int] = []
    original = sorted

    def counting(items: Any, **options: Any) -> list[Any]:
        result = original(items, **options)
        found.append(len(result))
        return result

    monkeypatch.setattr(sorting, "_RUN_ITEMS", RUN_ITEMS)
    monkeypatch.setattr(sorting, "_SAMPLES", 16)
    monkeypatch.setattr(builtins, "sorted", counting)
    return found


def test_a_collected_list_is_freed_in_pieces(monkeypatch: pytest.MonkeyPatch) -> None:
    freed_in: list[str] = []

    class Text(str):
        __slots__ = ()

        def __del__(self) -> None:
            freed_in.append(sys._getframe(1).f_code.co_qualname)

    monkeypatch.setattr(aggregates_lists, "_FREED_AT_ONCE", RUN_ITEMS)
    monkeypatch.setattr(list_tables, "boxed", lambda vector: [Text() for _ in range(len(vector))])
    assert Graph().value(NUMBERS + "WITH collect(n) AS all RETURN cardinality(all)") == ROWS
    assert Counter(freed_in) == {"_FreedInPieces.__del__": ROWS}


@pytest.mark.parametrize("different", [1, 3, 200, 10**9])
@pytest.mark.parametrize("count", [0, RUN_ITEMS, RUN_ITEMS + 1, ROWS])
def test_sorting_in_pieces_is_a_stable_sort(sizes: list[int], count: int, different: int) -> None:
    rng = Random(count)
    items = [(rng.randrange(different), rng.random()) for _ in range(count)]
    by_key, whole = sorted_in_pieces(items, lambda item: item[0]), sorted_in_pieces(items)
    assert max(sizes) <= 4 * RUN_ITEMS
    assert by_key == sorted(items, key=lambda item: item[0])
    assert whole == sorted(items)
    distinct = sorted({first for first, _ in items})
    ranks = ranks_in_pieces(items, lambda item: item[0])
    assert [distinct[rank] for rank in ranks] == [first for first, _ in items]


@pytest.mark.parametrize(
    ("statement", "expected"),
    [
        ("WITH n ORDER BY toString(n) RETURN collect(n)[..3]", [0, 1, 10]),
        (
            "WITH n ORDER BY CASE WHEN n > 1 THEN toString(n) END DESC, n RETURN collect(n)[..3]",
            [0, 1, 999],
        ),
        ("WITH n ORDER BY [n % 2, n] DESC RETURN collect(n)[..2]", [2999, 2997]),
        ("RETURN percentileDisc(n, 0.5)", 1499),
        ("RETURN apoc.agg.median(n)", 1499.5),
        ("RETURN coll.sort(collect(n))[1234]", 1234),
        ("RETURN apoc.coll.sort(collect(n))[1234]", 1234),
        ("RETURN apoc.coll.sortText(collect(toString(n)))[2]", "10"),
    ],
)
def test_statements_sort_in_pieces(sizes: list[int], statement: str, expected: Any) -> None:
    graph = Graph()
    graph.engine.prepare(NUMBERS + statement)
    sizes.clear()
    assert graph.value(NUMBERS + statement) == expected
    assert max(sizes) <= 4 * RUN_ITEMS
