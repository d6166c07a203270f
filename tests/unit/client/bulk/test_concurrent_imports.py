"""Another client writes between an import's lookup of its rows and their write."""

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, nullcontext
from functools import partial
from pathlib import Path
from threading import Barrier
from typing import Any
from uuid import uuid4

import networkx as nx
import numpy as np
import pytest

import rayft
from rayft.client.job_handle import JobHandle
from rayft.graph.library.procedures import key_checks
from rayft.graph.values.vector import Vector
from rayft.transfer import checked_writes, importer, table_import

pytestmark = pytest.mark.extended(needs="whole servers")

ROWS = [{"a": n % 5, "b": n // 5, "line": n, "text": f"t{n}"} for n in range(20)]
ENDS: dict[str, Any] = {"start": ("N", "a"), "end": ("N", "b")}
NEW_ENDS: dict[str, Any] = {"start": ("M", "a"), "end": ("M", "b"), "missing_nodes": "create"}
Intrude = Callable[..., list[str]]


@pytest.fixture(scope="module")
def opened() -> Iterator[rayft.Database]:
    with rayft.open() as db:
        db.query("CREATE INDEX FOR (n:Indexed) ON (n.line)")  # so the key gets no constraint
        yield db


@pytest.fixture
def db(opened: rayft.Database) -> rayft.Database:
    opened.query("MATCH (n) DETACH DELETE n")
    opened.import_nodes([{"id": n} for n in range(5)], "N", key="id")
    return opened


@pytest.fixture
def intrude(monkeypatch: pytest.MonkeyPatch) -> Intrude:
    """Runs an action just before some writes of batches, and lists those writes."""
    run = JobHandle.run

    def install(action: Callable[[], Any], before: range = range(1)) -> list[str]:
        writes: list[str] = []

        def interrupted(self: Any, text: str, parameters: dict[str, Any], name: str = "") -> Any:
            if name and "rows" in parameters:
                if len(writes) in before:
                    with monkeypatch.context() as patch:
                        patch.setattr(JobHandle, "run", run)
                        action()
                writes.append(text)
            return run(self, text, parameters, name)

        monkeypatch.setattr(JobHandle, "run", interrupted)
        return writes

    return install


def values(db: rayft.Database, text: str) -> list[Any]:
    return [record[0] for record in db.query(text)]


def counts(db: rayft.Database) -> list[int]:
    return values(db, "UNWIND [COUNT { (:!N) }, COUNT { ()-->() }] AS count RETURN count")


IMPORTS: dict[str, tuple[Callable[[rayft.Database], Any], list[int]]] = {
    "ends": (lambda db: db.import_relationships(ROWS, "R", key=["a", "b"], **ENDS), [0, 20]),
    "property": (lambda db: db.import_relationships(ROWS, "R", key="text", **ENDS), [0, 20]),
    "new ends": (lambda db: db.import_relationships(ROWS, "R", key="line", **NEW_ENDS), [5, 20]),
    "nodes": (lambda db: db.import_nodes(ROWS, "Line", key="text"), [20, 0]),
    "composite": (lambda db: db.import_nodes(ROWS, ["Pair", "More"], key=["a", "b"]), [20, 0]),
    "no constraint": (lambda db: db.import_nodes(ROWS, "Indexed", key="line"), [20, 0]),
    "networkx": (lambda db: db.import_networkx(nx.path_graph(9), label="M", type="R"), [9, 8]),
    "refresh nodes": (lambda db: db.refresh_nodes(ROWS, "Indexed", key="line"), [20, 0]),
    "refresh": (lambda db: db.refresh_relationships(ROWS, "R", key="line", **ENDS), [0, 20]),
    "refresh, no key": (lambda db: db.refresh_relationships(ROWS, "R", **NEW_ENDS), [5, 20]),
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kind", IMPORTS)
def test_the_same_rows_are_created_once(db: rayft.Database, intrude: Intrude, kind: str) -> None:
    call, expected = IMPORTS[kind]
    intrude(partial(call, db))
    call(db)
    assert counts(db) == expected


def test_a_row_updates_its_rival(db: rayft.Database, intrude: Intrude) -> None:
    rival = "MATCH (a:N {id: 1}), (b:N {id: 0}) CREATE (a)-[:R {line: 1, text: 'old'}]->(b)"
    intrude(partial(db.query, rival))
    summary = db.import_relationships(ROWS, "R", key="line", **ENDS)
    assert (summary.relationships_created, summary.matched) == (19, 1)
    assert values(db, "MATCH ()-[r {line: 1}]->() RETURN r.text") == ["t1"]


def test_other_keys_cost_no_attempt(db: rayft.Database, intrude: Intrude) -> None:
    other = "MATCH (n:N {id: 0}) CREATE (n)-[:R {line: -1}]->(n)"
    writes = intrude(partial(db.query, other), range(99))
    db.import_relationships(ROWS, "R", key="line", **ENDS)
    assert (len(writes), counts(db)) == (1, [0, 21])


LATE_RIVALS = {
    "ends": "MATCH (a:N {id: 4}), (b:N {id: 3}) CREATE (a)-[:R {a: 4, b: 3}]->(b)",
    "property": "MATCH (a:N {id: 4}), (b:N {id: 3}) CREATE (a)-[:R {text: 't19'}]->(b)",
    "refresh": "MATCH (a:N {id: 4}), (b:N {id: 3}) CREATE (a)-[:R {line: 19}]->(b)",
    "nodes": "CREATE (:Line {text: 't19'})",
    "composite": "CREATE (:Pair {a: 4, b: 3})",
    "no constraint": "CREATE (:Indexed {line: 19})",
    "refresh nodes": "CREATE (:Indexed {line: '19'})",
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("kind", LATE_RIVALS)
@pytest.mark.parametrize("place", ["transaction", "branch"])
@pytest.mark.parametrize("stored_rows", [0, 12])
def test_a_rival_that_commits_a_lower_id_later(
    db: rayft.Database,
    intrude: Intrude,
    monkeypatch: pytest.MonkeyPatch,
    kind: str,
    place: str,
    stored_rows: int,
) -> None:
    call, expected = IMPORTS[kind]
    call(db)  # creates the constraint, which a branch or a transaction must not meet later
    db.query("MATCH ()-[r]->() DELETE r")
    db.query("MATCH (n:!N) DELETE n")
    with ExitStack() as stack:
        if place == "transaction":
            rival = stack.enter_context(db.independent().transaction())
            commit = stack.close
        else:
            rival = db.branch(f"b{uuid4().hex}")
            commit = rival.merge
        rival.query(LATE_RIVALS[kind]).consume()
        if stored_rows:
            with monkeypatch.context() as patch:
                patch.setitem(globals(), "ROWS", ROWS[:stored_rows])
                call(db)
        monkeypatch.setattr(importer, "BATCH_BYTES", 200)
        write = 0 if stored_rows or kind.startswith("refresh") else 1
        writes = intrude(commit, range(write, write + 1))
        call(db)
        assert len(writes) > write
    assert counts(db) == expected


@pytest.mark.sampled(1)
@pytest.mark.parametrize("label", ["Indexed", "Unindexed"])
def test_an_older_node_gets_the_key(
    db: rayft.Database, intrude: Intrude, monkeypatch: pytest.MonkeyPatch, label: str
) -> None:
    monkeypatch.setattr(table_import, "_unconstrained_keys", lambda database, tables: [])
    db.query(f"UNWIND range(100, 199) AS n CREATE (:{label} {{line: n}})")
    intrude(partial(db.query, f"MATCH (n:{label} {{line: 150}}) SET n.line = 3"))
    db.import_nodes(ROWS, label, key="line")
    assert values(db, f"MATCH (n:{label} {{line: 3}}) RETURN n.text") == ["t3"]


def test_a_foreign_key_ignores_relationships_to_other_labels(
    db: rayft.Database, tmp_path: Path
) -> None:
    db.query("CREATE (:Player {player_id: 11})-[:HAS_TEAM]->(:Club)")
    (tmp_path / "teams.csv").write_text("team_id,name\n1,Reds\n2,Blues\n")
    (tmp_path / "players.csv").write_text("player_id,team_id\n11,1\n12,2\n")
    db.import_files(tmp_path)
    assert counts(db) == [5, 3]


def test_too_many_ranges_of_seen_ids_join_the_oldest(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(checked_writes, "_SEEN_RANGES_MAX", 2)
    assert checked_writes.id_ranges(np.array([9, 1, 3, 4, 4, 10])).tolist() == [1, 5, 9, 11]


def test_a_rival_before_every_write(db: rayft.Database, intrude: Intrude) -> None:
    merge = """
        WITH $line AS line WHERE NOT EXISTS { (n:Indexed {line: line}) }
        CREATE (:Indexed {line: toString(line)})
    """
    lines = iter(range(20))
    intrude(lambda: db.query(merge, line=next(lines)), range(20))
    db.import_nodes(ROWS, "Indexed", key="line")
    assert counts(db) == [20, 0]


def test_a_deleted_match_is_created(db: rayft.Database, intrude: Intrude) -> None:
    db.import_relationships(ROWS, "R", key="line", **ENDS)
    intrude(partial(db.query, "MATCH ()-[r {line: 3}]->() DELETE r"))
    assert db.import_relationships(ROWS, "R", key="line", **ENDS).relationships_created == 1


@pytest.mark.sampled(1)
@pytest.mark.parametrize("write", range(3))
@pytest.mark.parametrize("is_same_import", [False, True])
def test_a_foreign_key_has_one_relationship(
    db: rayft.Database, intrude: Intrude, tmp_path: Path, write: int, is_same_import: bool
) -> None:
    (tmp_path / "teams.csv").write_text("team_id,name\n1,Reds\n2,Blues\n")
    (tmp_path / "players.csv").write_text("player_id,team_id\n11,1\n12,2\n")
    rival = (
        "MERGE (p:Player {player_id: 11}) MERGE (t:Team {team_id: 2}) MERGE (p)-[:HAS_TEAM]->(t)"
    )
    action = partial(db.import_files, tmp_path) if is_same_import else partial(db.query, rival)
    intrude(action, range(write, write + 1))
    db.import_files(tmp_path)
    pairs = values(db, "MATCH (p)-->(t) RETURN [p.player_id, t.team_id] AS pair ORDER BY pair")
    assert (pairs, counts(db)) == ([[11, 1], [12, 2]], [4, 2])


def test_threads_with_many_batches(db: rayft.Database, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(importer, "BATCH_BYTES", 300)
    barrier = Barrier(4)

    def run(shift: int) -> int:
        barrier.wait(60)
        rows = ROWS[shift:] + ROWS[:shift]
        return db.import_relationships(rows, "R", key=["a", "b"], **NEW_ENDS).relationships_created

    with ThreadPoolExecutor(4) as pool:
        assert sum(pool.map(run, [0, 0, 7, 13])) == 20
    assert counts(db) == [5, 20]


@pytest.mark.parametrize(
    "check",
    [
        7,
        {"of_nodes": True, "rules": [], "own_bounds": [1]},
        {"of_nodes": True, "rules": [{"name": "N", "unseen_id": -1}], "own_bounds": []},
    ],
)
def test_a_malformed_check_is_refused(opened: rayft.Database, check: Any) -> None:
    rows = importer.encode(importer.WriteSet())
    with pytest.raises(rayft.QueryError, match="The check of an import"):
        opened.query("CALL rayft.import.merge($rows, $check)", rows=rows, check=check)


@pytest.mark.parametrize("is_rival", [False, True])
def test_only_a_gap_with_a_rival_is_scanned(
    db: rayft.Database, monkeypatch: pytest.MonkeyPatch, is_rival: bool
) -> None:
    ids = values(db, "UNWIND range(0, 99) AS n CREATE (m:M {id: n}) RETURN id(m)")
    db.query("MATCH (m:M) WHERE m.id % 2 = 1 AND m.id <> $kept REMOVE m:M", kept=51 * is_rival)
    bounds = [bound for own in ids[::2] for bound in (own, own + 1)] + [2**62 - 2, 2**62 - 1]
    rules = [{"name": "M", "keys": ["id"]}]
    check = {"of_nodes": True, "rules": rules, "own_bounds": [*bounds, 2**62, 2**62]}
    rows = importer.WriteSet()
    rows.create_nodes([0], ("M",), {"id": Vector.from_values([51])})
    pages = []
    unknown = key_checks._DuplicateSearch._only_unknown
    monkeypatch.setattr(
        key_checks._DuplicateSearch, "_only_unknown", lambda *a: pages.append(1) or unknown(*a)
    )
    monkeypatch.setattr(key_checks, "_PAGE_ROWS", 1)
    with pytest.raises(rayft.RayftError, match="Another client") if is_rival else nullcontext():
        db.query("CALL rayft.import.merge($rows, $check)", rows=importer.encode(rows), check=check)
    assert 0 < len(pages) < 10
