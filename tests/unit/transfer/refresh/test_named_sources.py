"""Sources that fill one graph: their names, merges of their nodes, and whose facts are deleted."""

from collections.abc import Iterator
from datetime import date, datetime
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

import rayft
from rayft.client.job_handle import JobHandle
from rayft.transfer import existing

pytestmark = pytest.mark.extended(needs="whole servers")

PAID: dict[str, Any] = {"start": ("Person", "who"), "end": ("Person", "whom")}
BY_ID: dict[str, Any] = {"start": ("Person", {"id": "who"}), "end": ("Person", {"id": "whom"})}
PAYMENT = [{"who": 1, "whom": 2, "amount": 10}]
MERGE = """
MATCH (a:Person {id: $a}), (b:Person {id: $b})
CALL rayft.refactor.mergeNodes([a, b]) YIELD node RETURN count(node)
"""


@pytest.fixture(scope="module")
def opened() -> Iterator[rayft.Database]:
    with rayft.open() as db:
        yield db


@pytest.fixture
def db(opened: rayft.Database) -> rayft.Database:
    opened.query("CREATE OR REPLACE DATABASE neo4j")
    return opened


def values(db: rayft.Database, text: str) -> list[Any]:
    return sorted((record[0] for record in db.query(text)), key=repr)


def people(*ids: int) -> list[dict[str, int]]:
    return [{"id": id} for id in ids]


def refresh(db: rayft.Database, rows: Any, **how: Any) -> rayft.RefreshSummary:
    return db.refresh_nodes(rows, "Person", key="id", max_removed=1, **how)


def ids(db: rayft.Database) -> list[int]:
    return values(db, "MATCH (n:Person) RETURN n.id")


def count(db: rayft.Database) -> int:
    return values(db, "MATCH ()-[r]->() RETURN count(r)")[0]


def test_one_source_stores_nothing_new(db: rayft.Database) -> None:
    db.import_nodes(people(1, 2), "Person", key="id")
    refresh(db, people(2, 3))
    assert values(db, "MATCH (n) RETURN [labels(n), keys(n)]") == [[["Person"], ["id"]]] * 2


def test_a_node_stays_while_a_source_lists_it(db: rayft.Database) -> None:
    db.import_nodes([{"id": 1, "x": 1}, {"id": 2, "x": 1}], "Person", key="id", part="a")
    db.import_nodes([{"id": 2, "x": 2, "y": 2}], "Person", key="id", part="b")
    assert refresh(db, [{"id": 1, "x": 1}, {"id": 2, "x": 1}], part="a").changed == 0
    assert refresh(db, people(7)).removed == 0
    summary = refresh(db, [{"id": 3, "x": 3, "y": 3}], part="b")
    assert str(summary).endswith(
        "0 removed, 0 unchanged, 1 kept for other rows or sources\n  y: 1 changed"
    )
    assert values(db, "MATCH (n {id: 2}) RETURN properties(n)") == [
        {"id": 2, "x": 2, "rayftPart": "a"}
    ]
    assert refresh(db, [], part="a").removed == 2
    assert ids(db) == [3, 7]


def test_days_have_their_own_equal_rows(db: rayft.Database) -> None:
    db.import_nodes(people(1, 2), "Person", key="id")
    for day in ("monday", "tuesday", "monday"):
        db.import_relationships(PAYMENT, "PAID", part=day, **PAID)
    assert db.refresh_relationships(PAYMENT, "PAID", part="friday", **PAID).added == 1
    with pytest.raises(rayft.FrameError, match="1 rows for :PAID find what named sources"):
        db.refresh_relationships(PAYMENT, "PAID", **PAID)
    assert db.refresh_relationships([], "PAID", max_removed=1, **PAID).removed == 0
    db.refresh_relationships([], "PAID", part="monday", max_removed=1, **PAID)
    assert values(db, "MATCH ()-[r]->() RETURN r.rayftPart") == ["friday", "tuesday"]
    assert refresh(db, people(1)).kept == 1  # its payments are not this refresh's to delete
    assert (ids(db), count(db)) == ([1, 2], 2)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("answer", "left", "payments"), [("take", [1], 1), ("leave", [1, 2], 2)])
def test_a_new_source_asks_about_earlier_loads(
    db: rayft.Database, answer: str, left: list[int], payments: int
) -> None:
    db.import_nodes(people(1, 2), "Person", key="id")
    db.import_relationships(PAYMENT, "PAID", **PAID)
    with pytest.raises(rayft.FrameError, match="2 rows for :Person find what no named source"):
        refresh(db, people(1, 2), part="a")
    with pytest.raises(rayft.FrameError, match="unclaimed='take'"):
        db.refresh_relationships(PAYMENT, "PAID", part="a", **PAID)
    refresh(db, people(1, 2), part="a", unclaimed=answer)
    db.refresh_relationships(PAYMENT, "PAID", part="a", unclaimed=answer, **PAID)
    assert count(db) == payments
    refresh(db, people(1), part="a")
    assert ids(db) == left


@pytest.mark.sampled(1)
@pytest.mark.parametrize("answer", ["", "take"])
def test_a_refresh_that_forgets_its_source_asks(db: rayft.Database, answer: Any) -> None:
    db.import_nodes(people(1, 2), "Person", key="id", part="a")
    db.import_relationships(PAYMENT, "PAID", part="a", **PAID)
    db.query("CREATE (n:Person {id: 3})-[:PAID]->(n)")
    with pytest.raises(rayft.FrameError, match=r"2 rows for :Person find what named.*name it"):
        refresh(db, people(1, 2, 3), unclaimed=answer)
    with pytest.raises(rayft.FrameError, match="1 rows for :PAID find what named sources"):
        db.refresh_relationships(PAYMENT, "PAID", max_removed=1, unclaimed=answer, **PAID)
    assert refresh(db, people(1), part="a").removed == 1
    refresh(db, people(1, 3), unclaimed="leave")
    assert refresh(db, people(1, 3)).unchanged == 2
    assert (refresh(db, [], part="a").kept, ids(db)) == (1, [1, 3])


def test_a_source_asks_before_it_detaches_what_no_source_has_loaded(db: rayft.Database) -> None:
    db.import_nodes(people(1, 2), "Person", key="id", part="a")
    db.import_relationships(PAYMENT, "PAID", **PAID)
    assert "with relationships of no" in str(refresh(db, people(1), part="a", dry_run=True))
    assert refresh(db, people(1), part="a", unclaimed="leave").kept == 1
    assert refresh(db, people(1), part="a", unclaimed="take").detached == 1


@pytest.mark.sampled(1)
@pytest.mark.parametrize("procedure", ["apoc.refactor.mergeNodes", "rayft.refactor.mergeNodes"])
@pytest.mark.parametrize("labels", [("Federal", "State"), ("Person", "Person")])
def test_a_refresh_without_sources_asks_after_a_merge(
    db: rayft.Database, procedure: str, labels: tuple[str, str]
) -> None:
    db.import_nodes(people(1), "Seat", key="id")
    terms = [{"who": n, "seat": 1, "year": 2000} for n in (1, 2)]
    ends = []
    for label, key in zip(labels, ("bioguide", "openstates"), strict=True):
        ends.append({"start": (label, {key: "who"}), "end": ("Seat", "seat")})
        db.import_nodes([{key: 1}, {key: 2}], label, key=key)
        db.import_relationships(terms, "SERVED", append=True, **ends[-1])
    pair = "MATCH (a {bioguide: 1}), (b {openstates: 1})"
    db.query(f"{pair} CALL {procedure}([a, b]) YIELD node RETURN 1")
    with pytest.raises(rayft.FrameError, match="have another table's key, openstates"):
        db.refresh_relationships(terms, "SERVED", **ends[0])
    assert db.refresh_relationships(terms, "SERVED", unclaimed="leave", **ends[0]).removed == 0
    rows = [{"bioguide": 2}]
    summary = db.refresh_nodes(rows, labels[0], key="bioguide", dry_run=True)
    assert summary.problems or not summary.removed
    assert count(db) == 4


def test_a_row_that_leaves_a_merged_node_takes_only_its_own_facts(db: rayft.Database) -> None:
    db.import_nodes(people(1), "Seat", key="id")
    for label in ("Federal", "State"):
        db.import_nodes([{label: 1}], label, key=label, part=label)
        ends = {"start": (label, "who"), "end": ("Seat", "seat")}
        db.import_relationships([{"who": 1, "seat": 1}], "SERVED", part=label, **ends)
    pair = "MATCH (a:Federal), (b:State)"
    db.query(f"{pair} CALL rayft.refactor.mergeNodes([a, b]) YIELD node RETURN 1")
    summary = db.refresh_nodes([], "Federal", key="Federal", part="Federal", max_removed=1)
    assert (summary.removed, summary.kept, summary.detached) == (0, 1, 1)
    assert values(db, "MATCH (n)-[r]->() RETURN [labels(n), properties(n), r.rayftPart]") == [
        [["State"], {"State": 1, "rayftPart": "State"}, "State"]
    ]
    db.query("MATCH (n:State) REMOVE n:State")
    db.query("DROP SOURCE State")
    with pytest.raises(rayft.FrameError, match="of this source lead between other labels"):
        db.refresh_relationships([], "SERVED", part="State", **ends)


def test_a_second_key_of_one_source_raises_no_question(db: rayft.Database) -> None:
    db.query("CREATE CONSTRAINT FOR (n:Person) REQUIRE n.email IS UNIQUE")
    db.import_nodes([{"id": 1}, {"id": 2, "email": "b"}, {"id": 3}], "Person", key="id")
    ends = {"start": ("Person", {"id": "who"}), "end": ("Person", {"id": "whom"})}
    db.import_relationships([*PAYMENT, {"who": 1, "whom": 3}], "PAID", **ends)
    assert db.refresh_relationships([{"who": 1, "whom": 3}], "PAID", **ends).removed == 1
    assert refresh(db, people(1, 3)).removed == 1


def test_files_find_a_merged_node_by_each_key(db: rayft.Database, tmp_path: Path) -> None:
    def load(method: Any, rows: str) -> Any:
        (tmp_path / "people.csv").write_text(f"id,name,city_id\n{rows}")
        return method(mapping=tmp_path / "m.yaml")

    (tmp_path / "cities.csv").write_text("id\n1\n2\n3\n")
    (tmp_path / "people.csv").write_text("id,name,city_id\n1,Ada,1\n2,A.,2\n3,Bo,1\n")
    db.import_files(tmp_path, part="crm", save_mapping=tmp_path / "m.yaml")
    rows = "1,Ada,1\n2,A.,2\n3,Bo,1\n"
    load(db.import_files, rows)
    db.query(MERGE, a=1, b=2)
    state = "MATCH (n:Person)-[r]->(c) RETURN [n.id, n.name, c.id, r.rayftPart]"
    merged = [[1, "Ada", 1, "crm"], [1, "Ada", 2, "crm"], [3, "Bo", 1, "crm"]]
    assert load(db.import_files, rows).nodes_created == 0
    summary = load(db.refresh_files, rows)
    assert (summary.added, summary.changed, summary.removed) == (0, 0, 0)
    assert values(db, state) == merged
    load(db.import_files, "2,A.,3\n")  # it cannot know which relationship was that row's
    assert merged[0] in values(db, state)
    load(db.refresh_files, "2,A.,3\n3,Bo,1\n")
    assert values(db, state) == [[2, "A.", 3, "crm"], merged[2]]
    assert values(db, "MATCH (n:RayftMerged) RETURN n") == []
    assert db.refresh_files(mapping=tmp_path / "m.yaml", part="other").removed == 0


def test_a_key_that_is_gone_finds_no_node(db: rayft.Database, tmp_path: Path) -> None:
    path = tmp_path / "people.csv"
    path.write_text("id,boss\n1,\n2,\n3,2\n4,3\n5,3\n")
    db.import_files(path, reference="boss=Person")
    db.query(MERGE, a=1, b=2)
    assert db.refresh_files(path, reference="boss=Person").removed == 0
    path.write_text("id,boss\n1,\n3,2\n4,3\n5,3\n")
    assert db.refresh_files(path, reference="boss=Person", skip_missing_nodes=True).removed == 1
    assert values(db, "MATCH (n {id: 3}) RETURN n.boss") == [2]


def test_a_merge_keeps_keys_of_any_type_and_needs_one(db: rayft.Database) -> None:
    rows = [{"day": date(2024, 1, day), "shop": "a"} for day in (1, 2)]
    merge = "MATCH (n) WITH collect(n) AS all CALL rayft.refactor.mergeNodes(all, $keys) YIELD node"
    db.import_nodes(rows, "Day")
    with pytest.raises(rayft.QueryError, match="has no key"):
        db.query(f"{merge} RETURN 1", keys=[])
    db.query(f"{merge} RETURN 1", keys=["day", "shop"])
    assert db.import_nodes(rows, "Day", key=["day", "shop"]).matched == 2
    db.query("MATCH (n) SET n.rayftRows = 'x'")
    with pytest.raises(rayft.FrameError, match="Restore or remove it"):
        db.refresh_nodes(rows, "Day", key=["day", "shop"])


@pytest.mark.sampled(1)
@pytest.mark.parametrize("few", [0, 1000])
def test_both_ways_find_kept_keys(db: rayft.Database, monkeypatch: Any, few: int) -> None:
    monkeypatch.setattr(existing, "_SOUGHT_KEYS_MAX", few)
    rows = [{"id": text} for text in ("first", 'a"\\b', "é (.*", "x\ny", "7", "\\E", "\u2028")]
    db.import_nodes(rows, "Person", key="id")
    db.query("MATCH (n) WITH collect(n) AS a CALL rayft.refactor.mergeNodes(a) YIELD node RETURN 1")
    for row in (*rows, {"id": 7}):
        assert db.import_nodes([row], "Person", key="id").matched == 1, row
    assert db.import_nodes([{"id": "é"}], "Person", key="id").matched == 0


def test_a_key_of_another_label_is_not_taken_for_a_row(db: rayft.Database) -> None:
    db.import_nodes(people(1), "Firm", key="id")
    db.import_nodes(people(2), "Person", key="id")
    db.query(
        "MATCH (a:Firm), (b:Person) CALL rayft.refactor.mergeNodes([a, b]) YIELD node RETURN 1"
    )
    with pytest.raises(rayft.FrameError, match="several nodes have the id '1'"):
        refresh(db, people(1, 2))
    db.refresh_nodes([], "Firm", key="id", max_removed=1)
    assert values(db, "MATCH (n) RETURN [labels(n), properties(n)]") == [[["Person"], {"id": 2}]]


def test_a_closed_schema_takes_sources_and_merges(db: rayft.Database) -> None:
    db.query("ALTER CURRENT GRAPH TYPE SET {(p:Person => {id :: INTEGER IS KEY})}")
    db.query("ALTER DATABASE neo4j SET OPTION closedSchema true")
    refresh(db, people(1, 2), part="a")
    db.query(MERGE, a=1, b=2)
    assert refresh(db, people(1, 2), part="a").unchanged == 2


def test_a_frame_takes_the_types_of_the_graph(db: rayft.Database) -> None:
    rows = [{"id": n, "born": f"200{n}-01-02", "size": "1"} for n in (1, 2)]
    db.import_nodes(rows, "Person", key="id")
    db.query("MATCH (n) SET n.born = date(n.born), n.size = 1")
    assert refresh(db, rows).changed == 0
    db.import_nodes(rows, "Person", key="id")
    assert values(db, "MATCH (n) RETURN n.born.year") == [2001, 2002]
    rows[0]["born"] = "01/02/2003"
    assert str(refresh(db, rows)).endswith("\n  born: 1 changed, from date to string")


def test_a_frame_keeps_the_numbers_and_days_of_the_graph(db: rayft.Database) -> None:
    days = [date(2000, 1, n) for n in (1, 2, 3)]
    stored = {"id": [1, 2, 3], "day": days, "mixed": days, "age": [7, None, 9], "size": [1.0] * 3}
    db.import_nodes(pd.DataFrame(stored, dtype=object), "Person", key="id")
    frame = pd.DataFrame(stored).astype({"day": "datetime64[ns]", "size": int})
    frame["mixed"] = ["2000-01-01", *days[1:]]
    assert refresh(db, frame).changed == 0
    frame.loc[0, ["day", "age"]] = datetime(2000, 1, 1, 8), 7.5
    retyped = {"day": ("date", "localdatetime"), "age": ("long", "double")}
    assert refresh(db, frame).labels["Person"].retyped == retyped
    assert refresh(db, [{"id": 1, "day": datetime(2000, 1, 1, 8)}]).changed == 0


def served(label: str, key: str) -> dict[str, Any]:
    return {"start": (label, {key: "who"}), "end": ("Seat", {"id": "seat"})}


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("procedure", "federal", "state", "column"),
    [
        ("apoc", ("Federal", "bioguide"), ("State", "openstates"), "year"),
        ("apoc", ("Person", "id"), ("Person", "id"), "district"),
        ("apoc", ("Person", "bioguide"), ("Person", "openstates"), "year"),
        ("apoc", ("Federal", "id"), ("State", "id"), "year"),
        ("rayft", ("Federal", "id"), ("State", "id"), "year"),
        ("rayft", ("Person", "bioguide"), ("Person", "openstates"), "year"),
    ],
)
def test_a_refresh_asks_although_all_people_were_merged(
    db: rayft.Database, procedure: str, federal: tuple[str, str], state: Any, column: str
) -> None:
    db.import_nodes(people(1), "Seat", key="id")
    terms = [{"who": 1, "seat": 1, "year": 2000}]
    for (label, key), rows in ((federal, terms), (state, [{"who": 2, "seat": 1, column: 1990}])):
        db.import_nodes([{key: rows[0]["who"]}], label, key=key)
        db.import_relationships(rows, "SERVED", **served(label, key))
    config = ", {properties: 'discard'}" * (procedure == "apoc")
    merge = f"CALL {procedure}.refactor.mergeNodes(all{config}) YIELD node RETURN 1"
    db.query(f"MATCH (n:!Seat) WITH collect(n) AS all {merge}")
    later = [*terms, {"who": 1, "seat": 1, "year": 2004}]  # this must not replace the state's term
    for rows in (terms, later):
        with pytest.raises(rayft.FrameError, match=r"1 .*:SERVED would be lost .*another table's"):
            db.refresh_relationships(rows, "SERVED", **served(*federal))
    db.refresh_relationships(later, "SERVED", unclaimed="leave", **served(*federal))
    assert values(db, "MATCH ()-[r]->() RETURN coalesce(r.year, r.district)") == [1990, 2000, 2004]


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    ("federal", "state", "by_hand"),
    [
        ((["Person"], "bioguide"), (["Person"], "openstates"), False),
        ((["Federal", "Person"], "id"), (["State", "Person"], "id"), False),
        ((["Federal"], "bioguide"), (["State"], "openstates"), True),
    ],
)
def test_a_refresh_asks_before_it_deletes_a_wholly_merged_register(
    db: rayft.Database, federal: Any, state: Any, by_hand: bool
) -> None:
    for labels, key in (federal, state):
        if by_hand:
            db.query(f"CREATE CONSTRAINT FOR (n:{labels[0]}) REQUIRE n.{key} IS UNIQUE")
        db.import_nodes([{key: 1}], labels, key=key)
    db.query("MATCH (n) WITH collect(n) AS a CALL apoc.refactor.mergeNodes(a) YIELD node RETURN 1")
    with pytest.raises(rayft.FrameError, match=r"1 nodes .* have another table's key"):
        db.refresh_nodes([{federal[1]: 2}], federal[0], key=federal[1], max_removed=1)


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "application",
    [
        "CREATE CONSTRAINT FOR (n:User) REQUIRE n.login IS UNIQUE;"
        "MATCH (n:Person) SET n:User, n.login = 'u' + n.id",
        "CREATE CONSTRAINT FOR (n:Person) REQUIRE n.email IS UNIQUE;"
        "MATCH (n:Person) SET n.email = 'u' + n.id",
        "MATCH (n:Person {id: 3}) SET n:Archived CREATE (:Note:Archived)-[:ABOUT]->(n)",
        "MATCH (n {id: 3})-[r]->(b) SET n.seen = true, r.note = 'x' CREATE (n)-[:LIKES]->(b)",
        "MATCH (a {id: 2}), (b {id: 1}) CREATE (a)-[:PAID]->(b), (:Person {id: 9})",
        "MATCH (n:Person) SET n.rank = 1 WITH n WHERE n.id = 3 REMOVE n.name",
    ],
)
def test_the_writes_of_an_application_raise_no_question(
    db: rayft.Database, application: str
) -> None:
    rows = [{"id": n, "name": "x"} for n in (1, 2, 3)]
    payments = [{"who": n, "whom": 1, "amount": n} for n in (2, 3)]
    db.import_nodes(rows, "Person", key="id")
    db.import_relationships(payments, "PAID", **PAID)
    db.run_script(application)
    assert db.refresh_relationships(payments[:1], "PAID", max_removed=1, **BY_ID).removed
    refresh(db, rows[:2])
    assert (ids(db), count(db)) == ([1, 2], 1)


def test_a_table_that_finds_older_nodes_is_no_other_source(db: rayft.Database) -> None:
    db.import_nodes([{"id": n, "email": f"u{n}"} for n in (1, 2)], "Person", key="id")
    db.import_nodes([{"email": "u2", "news": True}], "Person", key="email")
    db.import_relationships([{"who": 2, "whom": 1}], "PAID", **BY_ID)
    assert db.refresh_relationships([], "PAID", max_removed=1, **BY_ID).removed == 1


def test_a_key_that_is_taken_under_the_other_label_is_only_kept(db: rayft.Database) -> None:
    db.import_nodes(people(1), "Seat", key="id")
    terms = [{"who": n, "seat": 1} for n in (1, 2, 3)]
    for label in ("Firm", "Person"):
        db.import_nodes(people(1, 2, 3), label, key="id", part=label)
        db.import_relationships(terms, "SERVED", part=label, **served(label, "id"))
    nodes = "MATCH (a:Firm {id: 1}), (b:Firm {id: 3}), (c:Person {id: 2})"
    db.query(f"{nodes} CALL rayft.refactor.mergeNodes([a, b, c]) YIELD node RETURN 1")
    assert ids(db) == [1, 3, None]
    for label in ("Firm", "Person"):
        assert db.refresh_nodes(people(1, 2, 3), label, key="id", part=label).unchanged == 3
        summary = db.refresh_relationships(terms, "SERVED", part=label, **served(label, "id"))
        assert summary.unchanged == 3
    db.refresh_nodes(people(2, 3), "Firm", key="id", part="Firm")
    assert ids(db) == [1, 3, None]
    db.refresh_nodes(people(2), "Firm", key="id", part="Firm")
    assert ids(db) == [1, 2, 3]


def test_one_source_with_scores_gaps_and_labels_raises_no_question(db: rayft.Database) -> None:
    rows = [{"id": n, "name": "x" if n < 4 else None} for n in range(1, 6)]
    db.import_nodes(rows, ["Person", "Entity"], key="id")
    db.import_nodes(people(9), ["Firm", "Entity"], key="id")
    db.refresh_nodes(people(2, 3), ["Pilot", "Person"], key="id", keep_nodes=True)
    db.import_relationships([{"who": n, "whom": 1, "amount": n} for n in (2, 3)], "PAID", **PAID)
    db.query("MATCH (n {id: 3})-[r]->(b), (f:Firm) SET n.a = 1, r.b = 1 CREATE (f)-[:PAID]->(b)")
    assert db.refresh_relationships([{"who": 2, "whom": 1, "amount": 2}], "PAID", **PAID).removed
    assert refresh(db, rows[:2]).removed == 3


@pytest.mark.sampled(1)
@pytest.mark.parametrize(("answer", "left"), [("take", 0), ("leave", 1)])
def test_a_departing_row_asks_about_a_type_that_both_tables_have(
    db: rayft.Database, answer: Any, left: int
) -> None:
    db.import_nodes([{"code": 1}], "Firm", key="code")
    db.import_nodes(people(1, 2), "Person", key="id")
    db.import_relationships(PAYMENT, "PAID", **PAID)
    db.refresh_relationships([], "PAID", start=("Firm", "who"), end=("Person", "whom"))
    pair = "MATCH (a:Firm), (b:Person {id: 1})"
    db.query(f"{pair} CALL rayft.refactor.mergeNodes([a, b]) YIELD node RETURN 1")
    with pytest.raises(rayft.FrameError, match="1 relationships at nodes that lose a row"):
        refresh(db, people(2))
    refresh(db, people(2), unclaimed=answer)
    assert (ids(db), count(db)) == ([2], left)


def test_a_renamed_key_brings_no_duplicate_back(db: rayft.Database, tmp_path: Path) -> None:
    db.import_nodes(people(1, 2), "Person", key="id")
    db.query(MERGE, a=1, b=2)
    db.query("MATCH (n) SET n.code = n.id REMOVE n.id")
    rows = [{"code": 1}, {"code": 2}]
    (tmp_path / "people.csv").write_text("code\n1\n2\n")
    ends = dict.fromkeys(("start", "end"), ("Person", {"code": "code"}))
    for load in (
        lambda: db.refresh_nodes(rows, "Person", key="code"),
        lambda: db.refresh_nodes([{"other": 1}], "Person", key="other", max_removed=1),
        lambda: db.import_nodes(rows[1:], "Person", key="code"),
        lambda: db.import_files(tmp_path / "people.csv", id="code"),
        lambda: db.import_relationships(rows, "IS", missing_nodes="create", **ends),
    ):
        with pytest.raises(rayft.FrameError, match="replace its name in rayftRows"):
            load()
    assert values(db, "MATCH (n) RETURN n.code") == [1]
    db.query("""MATCH (n) SET n.rayftRows = replace(n.rayftRows, '"id"', '"code"')""")
    assert db.refresh_nodes(rows, "Person", key="code").unchanged == 2


def test_a_revert_takes_back_later_values_and_keeps_a_later_merge(db: rayft.Database) -> None:
    db.query("ALTER DATABASE neo4j SET OPTION pastRetention '1 day'")
    refresh(db, people(1), part="crm")
    refresh(db, people(2), part="shop")
    refresh(db, [{"id": 3, "city": "Oslo"}], part="map")
    before = db.bookmark
    db.query(MERGE, a=1, b=2)
    span = {"before": before, "after": db.bookmark}
    refresh(db, [{"id": 2, "orders": 4}], part="shop")
    db.query(MERGE, a=1, b=3)
    db.query("MATCH (n) SET n.score = 1")
    db.query("REVERT DATABASE neo4j BETWEEN $before AND $after ON CONFLICT KEEP PAST", span)
    refresh(db, [{"id": 2, "orders": 4}], part="shop")
    assert refresh(db, [{"id": 3, "city": "Oslo"}], part="map").unchanged == 1
    found = values(db, "MATCH (n) RETURN [n.id, n.orders, n.city, n.score]")
    assert found == [[1, None, "Oslo", 1], [2, 4, None, None]]


def before_statement(monkeypatch: pytest.MonkeyPatch, word: str, other: Any) -> None:
    """Let another client act once, just before a load's first statement with ``word``."""
    run = JobHandle.run

    def interleaved(self: Any, text: str, parameters: dict[str, Any], name: str = "") -> Any:
        if word in text:
            monkeypatch.undo()
            other()
        return run(self, text, parameters, name)

    monkeypatch.setattr(JobHandle, "run", interleaved)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("method", ["import_nodes", "refresh_nodes"])
def test_sources_that_join_a_node_at_once_all_list_it(
    db: rayft.Database, monkeypatch: pytest.MonkeyPatch, method: str
) -> None:
    db.import_nodes(people(1), "Person", key="id", part="a")
    before_statement(monkeypatch, "import.merge", lambda: refresh(db, people(1), part="b"))
    getattr(db, method)(people(1), "Person", key="id", part="c")
    assert [refresh(db, [], part=part).removed for part in "acb"] == [0, 0, 1]


def test_a_refresh_spares_a_node_that_was_merged_meanwhile(
    db: rayft.Database, monkeypatch: pytest.MonkeyPatch
) -> None:
    db.import_nodes(people(1, 2), "Person", key="id")
    before_statement(monkeypatch, "DETACH DELETE", lambda: db.query(MERGE, a=1, b=2))
    summary = refresh(db, people(2))
    assert (ids(db), summary.removed, summary.kept) == ([1], 0, 1)
    assert (refresh(db, people(2)).added, ids(db)) == (0, [2])
