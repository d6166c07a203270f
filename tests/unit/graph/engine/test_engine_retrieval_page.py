"""The queries of some guides, run in order, give the tables below them."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest
from engine_support import Graph

GUIDES = Path(__file__).resolve().parents[4] / "docs" / "guides"
_QUERY = re.compile(r"```cypher\n(.*?)```(?:\n\n((?:\|[^\n]*\n)+))?", re.DOTALL)


@pytest.mark.parametrize("page", ["retrieval.md", "graph-data-science.md"])
def test_the_page_tells_what_happens(page: str) -> None:
    graph = Graph()
    tables = 0
    for query, table in _QUERY.findall((GUIDES / page).read_text()):
        result = graph.result(query)
        rows = result.rows()
        if table:
            head, _, *lines = [
                [c.strip() for c in line.split("|")[1:-1]] for line in table.split("\n")[:-1]
            ]
            expected = [tuple(ast.literal_eval(cell) for cell in line) for line in lines]
            assert (list(result.fields), rows) == (head, expected), query
            tables += 1
    assert tables == 5
