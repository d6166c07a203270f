"""Rayft gives the answers that a Neo4j gave: ``python -m tests.queries.referee --record`` wrote
them.
"""

import json
from pathlib import Path

import pytest

from rayft.graph.cypher.codegen import ALWAYS, NEVER, Policy
from tests.queries.referee.databases import Answer, Embedded
from tests.queries.referee.queries import ORDERED
from tests.queries.referee.verdict import difference

pytestmark = pytest.mark.extended(needs="generated cases")

# Names are known once a statement has used them, so it matters what was asked before.
_SAME = ("", "last digits", "more notifications of unknown names")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("policy", [NEVER, ALWAYS], ids=["operators", "generated"])
def test_answers_are_those_of_neo4j(policy: Policy) -> None:
    database, found = Embedded(policy), []
    lines = Path(__file__).with_name("recorded.jsonl").read_text("utf-8").splitlines()
    assert len(lines) > 1_000
    for line in lines:
        recorded = json.loads(line)
        if "graph" in recorded:
            database.load(recorded["graph"])
            continue
        query = recorded.pop("query")
        for name in ("columns", "rows", "notifications"):
            recorded[name] = tuple(recorded.get(name, ()))
        ordered = query.endswith(ORDERED)
        kind = difference(database.ask(query), Answer(**recorded), ordered)
        if kind not in _SAME:
            found.append(f"{kind}: {query}")
    assert not found, "\n".join(found)
