"""Randomized days of three sources, with merges, reverts and kills, give the graph of a model."""

from collections import Counter
from collections.abc import Iterator
from functools import partial
from random import Random
from typing import Any, NamedTuple

import pytest

import rayft
from tests.unit.transfer.refresh.killing import is_killed

pytestmark = pytest.mark.extended(needs="generated cases")

DAYS = 6
GRAPH = """
RETURN COLLECT { MATCH (n:!Office) RETURN [id(n), labels(n), properties(n)] ORDER BY id(n) },
    COLLECT { MATCH (a)-[r]->(b) RETURN [type(r), id(a), id(b), properties(r)] ORDER BY id(r) }
"""
MERGE = """
UNWIND $pairs AS pair MATCH (a), (b) WHERE id(a) = pair[0] AND id(b) = pair[1]
WITH collect([a, b]) AS pairs UNWIND pairs AS pair
CALL rayft.refactor.mergeNodes(pair) YIELD node RETURN count(node)
"""


class Source(NamedTuple):
    name: str
    label: str
    key: str
    column: str  # beside ``name``, which all have
    keys: range


SOURCES = (
    Source("a", "Person", "id", "born", range(6)),
    Source("b", "Person", "id", "city", range(4, 10)),
    Source("c", "Official", "code", "rank", range(5)),
)
Row = tuple[Source, int]


def same_key(one: Row, other: Row) -> bool:
    return (one[0].label, one[1]) == (other[0].label, other[1])


class Days:
    """Each node of the model is a list of rows, of which the first with a value wins."""

    def __init__(self, db: rayft.Database, seed: int) -> None:
        self.db = db
        self.random = Random(seed)
        # A source without a name is merged only within its label.
        self.has_unnamed = seed % 2 == 1
        self.sources = [*SOURCES]
        if self.has_unnamed:
            self.sources[1] = SOURCES[1]._replace(name="")
        self.nodes: list[list[Row]] = []
        self.rows: dict[Source, dict[int, dict[str, Any]]] = {one: {} for one in self.sources}
        self.knows: dict[Source, list[dict[str, int]]] = {one: [] for one in self.sources}
        self.terms: dict[Source, list[dict[str, int]]] = {one: [] for one in self.sources}
        self.last_merge: Any = None
        self.kill_count = 0

    def change(self, source: Source) -> None:
        random = self.random
        rows = self.rows[source]
        for key in source.keys:
            if random.random() < (0.12 if key in rows else 0.4):
                rows.pop(key, None)
            elif key not in rows or random.random() < 0.3:
                values = {
                    name: random.choice([None, *range(4)]) for name in ("name", source.column)
                }
                rows[key] = {source.key: key, **values}
        keys = [*rows]
        old = [one for one in self.knows[source] if {one["a"], one["b"]} <= {*keys}]
        new = [{"a": key, "b": random.choice(keys), "since": random.randrange(2)} for key in keys]
        self.knows[source] = [one for one in old + new[:2] if random.random() < 0.8]
        terms = [{"a": key, "b": key % 2, "year": random.randrange(2)} for key in keys]
        self.terms[source] = [one for one in terms if random.random() < 0.7]

    def node_of(self, row: Row) -> list[Row] | None:
        return next((n for n in self.nodes if any(same_key(row, one) for one in n)), None)

    def refresh(self, source: Source, *, kills: bool = False) -> list[rayft.RefreshSummary]:
        rows = self.rows[source]
        for row in ((source, key) for key in rows):
            if (node := self.node_of(row)) is None:
                self.nodes.append([row])
            elif row not in node:
                node.insert([same_key(row, one) for one in node].index(True), row)
        for node in self.nodes:
            node[:] = [row for row in node if row[0] != source or row[1] in rows]
        self.nodes = [node for node in self.nodes if node]
        db = self.db
        how: dict[str, Any] = {"part": source.name, "max_removed": 1}
        # Only an unnamed source can be taken for another one with the same key.
        if self.has_unnamed and source.label == "Person":
            how["unclaimed"] = "leave"
        start, end = ((source.label, {source.key: name}) for name in "ab")
        links = {"start": start, **how}
        office = "Office", {"id": "b"}
        loads = [
            partial(db.refresh_nodes, [*rows.values()], source.label, key=source.key, **how),
            partial(db.refresh_relationships, self.knows[source], "KNOWS", end=end, **links),
            partial(
                db.refresh_relationships,
                self.terms[source],
                "IN",
                end=office,
                key=["a", "b"],
                **links,
            ),
        ]
        summaries = []
        for load in loads:
            if kills and self.random.random() < 0.6:
                self.kill_count += is_killed(load, self.random.randint(1, 4))
            summaries.append(load())
        return summaries

    def graph_ids(self) -> list[int]:
        """The id of each node of the model. A node has the key of one of its rows."""
        found = []
        stored = self.db.query(GRAPH).single()[0]
        for node in self.nodes:
            (id,) = {
                id
                for id, labels, values in stored
                for source, key in node
                if source.label in labels and values.get(source.key) == key
            }
            found.append(id)
        assert len(set(found)) == len(found) == len(stored)
        return found

    def merge(self) -> None:
        """Merge two nodes, or a chain of three in two pairs."""
        ids = self.graph_ids()
        places = [n for n, node in enumerate(self.nodes) if node[0][0].label == "Person"]
        places = places if self.has_unnamed else [*range(len(ids))]
        places = self.random.sample(places, min(len(places), self.random.choice([2, 2, 3])))
        nodes = [self.nodes[place] for place in places]
        before = self.db.bookmark
        self.db.query(MERGE, pairs=[[ids[a], ids[b]] for a, b in zip(places, places[1:])])  # noqa: B905, RUF007
        self.last_merge = {"before": before, "after": self.db.bookmark}, [[*one] for one in nodes]
        self.nodes = [node for node in self.nodes if node not in nodes]
        self.nodes.append([row for node in nodes for row in node])

    def revert(self) -> None:
        """Take the last merge back. Each row goes to the node that had its key before."""
        span, nodes = self.last_merge
        self.last_merge = None
        self.db.query(
            "REVERT DATABASE neo4j BETWEEN $before AND $after ON CONFLICT KEEP PAST", span
        )
        rows = [row for node in self.nodes for row in node]
        groups = [[row for row in rows if any(same_key(row, o) for o in node)] for node in nodes]
        taken = [row for group in groups for row in group]
        self.nodes = [node for node in self.nodes if node[0] not in taken] + [*filter(None, groups)]

    def check(self) -> None:
        ids = self.graph_ids()
        stored, links = self.db.query(GRAPH).single()
        for id, labels, values in stored:
            node = self.nodes[ids.index(id)]
            rows = [self.rows[source][key] for source, key in node]
            wanted = {name: v for row in rows[::-1] for name, v in row.items() if v is not None}
            is_merged = not all(same_key(row, node[0]) for row in node)
            assert ("RayftMerged" in labels) == is_merged
            assert {*labels} - {"RayftMerged"} == {source.label for source, _ in node}
            assert (values.pop("rayftRows", None) is None) == (len(node) == 1)
            assert values.pop("rayftPart", "") == (node[0][0].name if len(node) == 1 else "")
            assert values == wanted, node
        id_of = {row: id for id, node in zip(ids, self.nodes, strict=True) for row in node}
        assert Counter(
            (a, b, values["since"], values.get("rayftPart", ""))
            for kind, a, b, values in links
            if kind == "KNOWS"
        ) == Counter(
            (id_of[source, row["a"]], id_of[source, row["b"]], row["since"], source.name)
            for source in self.sources
            for row in self.knows[source]
        )
        assert {(a, b) for kind, a, b, _ in links if kind == "IN"} == {
            (id_of[source, row["a"]], row["b"])
            for source in self.sources
            for row in self.terms[source]
        }


@pytest.fixture
def db() -> Iterator[rayft.Database]:
    with rayft.open() as opened:
        opened.query("ALTER DATABASE neo4j SET OPTION pastRetention '1 day'")
        opened.query("CREATE (:Office {id: 0}), (:Office {id: 1})")
        yield opened


@pytest.mark.parametrize(
    "seed", [0, *(pytest.param(n, marks=pytest.mark.slow) for n in range(1, 40))]
)
def test_the_graph_equals_the_model(db: rayft.Database, seed: int) -> None:
    days = Days(db, seed)
    for _ in range(DAYS):
        for source in days.random.sample(days.sources, 3):
            days.change(source)
            days.refresh(source, kills=True)
        if days.last_merge and days.random.random() < 0.6:
            days.revert()
            for source in days.sources:
                days.refresh(source)
        # A value that its row has given up is replaced by the next refresh of the other row.
        for source in days.sources:
            days.refresh(source)
        days.check()
        if days.random.random() < 0.8:
            days.merge()
        graph = db.query(GRAPH).single().values()
        for summary in days.refresh(days.random.choice(days.sources)):
            assert summary.added == summary.changed == summary.removed == 0
        assert db.query(GRAPH).single().values() == graph
    assert days.kill_count
