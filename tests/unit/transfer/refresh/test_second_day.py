"""The second load of a source: nothing is asked again, and no guess overwrites or merges."""

import json
from collections.abc import Callable, Iterator
from itertools import count
from pathlib import Path
from typing import Any

import pandas as pd
import pytest

import rayft
from tests.unit.transfer.refresh.killing import is_killed

pytestmark = pytest.mark.extended(needs="whole servers")

MEMBER: dict[str, Any] = {"end": ("Group", {"id": "group"})}
ADMINS = "MATCH (n)-[:MEMBER_OF]->() RETURN coalesce(n.uid, n.id)"


@pytest.fixture(scope="module")
def opened() -> Iterator[rayft.Database]:
    with rayft.open() as db:
        yield db


@pytest.fixture
def db(opened: rayft.Database, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> rayft.Database:
    monkeypatch.chdir(tmp_path)
    opened.query("CREATE OR REPLACE DATABASE neo4j")
    return opened


def values(db: rayft.Database, text: str) -> list[Any]:
    return sorted((record[0] for record in db.query(text)), key=repr)


def file(name: str, text: str, encoding: str = "utf-8") -> str:
    Path(name).write_text(text, encoding)
    return name


def merge(db: rayft.Database, first: str, second: str, call: str = "") -> None:
    call = call or "rayft.refactor.mergeNodes([a, b])"
    db.query(f"MATCH (a {first}), (b {second}) CALL {call} YIELD node RETURN 1")


# ----------------------------------------------------------------- keys


@pytest.mark.parametrize("by_mapping", [False, True])
def test_row_numbers_are_no_identity(db: rayft.Database, by_mapping: bool) -> None:
    cities = pd.DataFrame({"city": [*"abcdefghij"], "people": range(100, 110)})
    cities.to_csv("cities.csv")
    how: dict[str, Any] = {"mapping": "cities.yaml"} if by_mapping else {}
    db.import_files("cities.csv", save_mapping="cities.yaml")
    db.import_files("cities.csv", **how)
    db.query("MATCH (n:City) SET n.score = 1 CREATE (n)-[:NEAR]->(n)")
    cities.drop(6).reset_index(drop=True).to_csv("cities.csv")
    assert db.import_files("cities.csv", skip_existing=True, **how).nodes_created == 0
    summary = db.refresh_files("cities.csv", **how)
    assert (summary.added, summary.removed) == (0, 1)
    assert values(db, "MATCH (n:City {score: 1})-->() RETURN n.city") == [*"abcdefhij"]


@pytest.mark.parametrize("column", ["customer_id", "sku", "no"])
def test_a_column_that_is_unique_by_chance_merges_nothing(db: rayft.Database, column: str) -> None:
    total = "MATCH (n:Payment) RETURN sum(n.amount)"
    db.import_files(file("payments.csv", f"{column},amount\n1,10\n2,5\n"))
    file("payments.csv", f"{column},amount\n1,10\n3,7\n")
    with pytest.raises(rayft.FrameError, match="append=True"):
        db.import_files("payments.csv")
    db.import_files("payments.csv", append=True)
    db.import_files(file("payments.csv", f"{column},amount\n1,20\n"))
    assert values(db, total) == [52]
    assert db.query("SHOW CONSTRAINTS").data() == []


def test_an_unchanged_table_without_a_key_is_not_doubled_after_it_was_scored(
    db: rayft.Database,
) -> None:
    db.import_files(file("titanic.csv", "PassengerId,name\n1,Ada\n2,Bo\n"))
    db.query("MATCH (n) SET n.score = 1")
    assert db.import_files("titanic.csv").nodes_created == 0
    with pytest.raises(rayft.FrameError, match=r"id='titanic\.PassengerId'"):
        db.refresh_files(file("titanic.csv", "PassengerId,name\n1,Ada\n2,Bob\n"))
    db.refresh_files("titanic.csv", id="titanic.PassengerId")
    assert values(db, "MATCH (n {score: 1}) RETURN n.name") == ["Ada", "Bob"]


def test_equal_ends_merge_no_transfers(db: rayft.Database) -> None:
    db.import_files(file("people.csv", "id\n1\n2\n3\n"), file("shops.csv", "id\n7\n8\n"))
    header = "person_id,shop_id,amount\n"
    db.import_files(file("spendings.csv", f"{header}1,7,10\n2,8,5\n"))
    file("spendings.csv", f"{header}1,7,10\n3,8,7\n")
    with pytest.raises(rayft.FrameError, match="Is it the key"):
        db.import_files("spendings.csv")
    db.import_files("spendings.csv", id="spendings.none", append=True)
    assert values(db, "MATCH ()-[r]->() RETURN sum(r.amount)") == [32]


def test_own_ids_need_no_question(db: rayft.Database) -> None:
    for name, city in (("Ada", 1), ("Ava", 2)):
        file("cities.csv", f"city_id,name\n1,{name}burg\n2,Oslo\n")
        file("customers.csv", f"id,name,city_id\n1,{name},{city}\n2,Bo,1\n")
        db.import_files(".")
    found = values(db, "MATCH (a:Customer)-->(b) RETURN [a.name, b.name]")
    assert found == [["Ava", "Oslo"], ["Bo", "Avaburg"]]


def test_a_constraint_of_the_user_is_a_key(db: rayft.Database) -> None:
    db.query("CREATE CONSTRAINT FOR (n:Account) REQUIRE n.customer_id IS UNIQUE")
    for balance in (1, 2):
        db.import_files(file("accounts.csv", f"customer_id,balance\n1,{balance}\n2,0\n"))
    assert values(db, "MATCH (n) RETURN n.balance") == [0, 2]


def test_all_guessed_keys_are_asked_about_at_once_and_only_once(db: rayft.Database) -> None:
    def write(day: int) -> None:
        file("movies.csv", f"imdb_id,title\ntt1,Heat {day}\ntt2,Up\n")
        file("cinemas.csv", f"venue_id,town\nv1,Oslo {day}\nv2,Rome\n")
        file("shows.csv", "id,imdb_id,venue_id,price\n1,tt1,v1,5\n2,tt2,v2,6\n3,tt1,v2,7\n")

    write(1)
    db.import_files(".")
    write(2)
    with pytest.raises(rayft.FrameError, match="these 2 questions"):
        db.import_files(".")
    db.import_files(".", id=["movies.imdb_id", "cinemas.venue_id"])
    write(3)
    db.import_files(".")
    assert values(db, "MATCH (n:Movie) RETURN n.title") == ["Heat 3", "Up"]


def test_the_envelope_of_a_document_is_updated(db: rayft.Database) -> None:
    def page(size: int) -> str:
        document = {"count": size, "results": [{"id": id} for id in range(size)]}
        return file("api.json", json.dumps(document))

    db.import_files(page(10))
    summary = db.refresh_files(page(11))
    assert (summary.added, summary.changed, summary.removed) == (1, 1, 0)
    with pytest.raises(rayft.FrameError, match="9 of the 11"):
        db.refresh_files(page(2))


# ----------------------------------------------------------------- answers and mappings


def test_answers_hold_for_the_file_of_the_next_day(db: rayft.Database) -> None:
    header = "mail,name,born\n"
    first = file("staff-2027-01-01.csv", f"{header}a,Zoë,01/02/2000\n", "cp1252")
    db.import_files(first, id="mail", dates="dmy", encoding="cp1252")
    for day, encoding in enumerate(["cp1252", "utf-8", "cp1252"], 2):
        text = f"{header}a,Zoë,0{day}/03/2000\n"
        db.import_files(file(f"staff-2027-01-0{day}.csv", text, encoding))
        found = values(db, "MATCH (n) RETURN [n.name, toString(n.born)]")
        assert found == [["Zoë", f"2000-03-0{day}"]]
    (record,) = db.query("SHOW SOURCES").data()
    assert "--id mail" in record["answers"]


def test_a_new_flag_wins_over_a_recorded_one(db: rayft.Database) -> None:
    file("events.csv", "id,day\n1,01/02/2000\n")
    for flags, month in (({"dates": "dmy"}, 2), ({"dates": "mdy"}, 1), ({}, 1)):
        db.import_files("events.csv", **flags)
        assert values(db, "MATCH (n) RETURN n.day.month") == [month]


@pytest.mark.parametrize("statement", ["DROP SOURCE ''", "MATCH (n) DELETE n"])
def test_answers_go_with_their_record_or_their_data(db: rayft.Database, statement: str) -> None:
    db.import_files(file("people.csv", "id,name\n1,Ada\n"), column="name=title")
    db.query(statement)
    db.import_files("people.csv")
    assert values(db, "MATCH (n) RETURN n.name") == ["Ada"]


def test_sources_share_no_answers(db: rayft.Database) -> None:
    db.import_files(file("people.csv", "id,name\n1,Ada\n"), column="name=title", part="a")
    db.import_files(file("people.csv", "id,name\n2,Bo\n"), part="b")
    assert values(db, "MATCH (n {id: 2}) RETURN n.name") == ["Bo"]


def test_nested_lists_and_headers_are_remembered(db: rayft.Database) -> None:
    def write(size: int) -> None:
        lines = [{"id": id} for id in range(size)]
        file("orders.json", json.dumps([{"id": 1, "lines": lines}]))
        file("rates.csv", f"a,b\nid,rate\n1,{size}\n")

    write(1)
    db.import_files(".", unnest="lines", convention="rates=header:2", leave_out="*")
    write(2)
    summary = db.refresh_files(".", leave_out="*")
    assert (summary.labels["Line"].added, summary.labels["Rate"].changed) == (1, 1)


def test_one_table_of_a_folder_keeps_its_links_and_their_direction(db: rayft.Database) -> None:
    file("people.csv", "id,name\n1,Ada\n2,Bo\n")
    file("films.csv", "id,title\n1,Up\n2,Heat\n")
    file("likes.csv", "who,what\n1,2\n2,2\n")
    db.import_files(".", reference=["who=Person", "what=Film"])
    db.refresh_files(file("likes.csv", "what,who\n2,1\n1,2\n"))
    found = values(db, "MATCH (a)-->(b) RETURN [a.name, b.title]")
    assert found == [["Ada", "Heat"], ["Bo", "Up"]]


def test_an_unchanged_refresh_writes_nothing(db: rayft.Database) -> None:
    db.import_files(file("people.csv", "mail,name\na,Ada\n"), id="mail")
    before = db.bookmark
    db.refresh_files("people.csv")
    assert db.bookmark == before


def test_a_graph_without_records_gets_them_at_its_next_load(db: rayft.Database) -> None:
    for label, key in (("Payment", "customer_id"), ("Firm", "code")):
        name = f"`{label} from rows by {key}`"
        db.query(f"CREATE CONSTRAINT {name} FOR (n:{label}) REQUIRE n.{key} IS UNIQUE")
    db.query("CREATE (:Payment {customer_id: 1, amount: 1}), (:Person:Firm {id: 1, code: 'x'})")
    with pytest.raises(rayft.FrameError, match="DROP CONSTRAINT `Payment from rows"):
        db.import_files(file("payments.csv", "customer_id,amount\n1,2\n"))
    with pytest.raises(rayft.FrameError, match="another table's key, code of :Firm"):
        db.refresh_nodes([{"id": 2}], "Person", key="id", max_removed=1)
    db.import_nodes([{"id": 2}], "Person", key="id")
    assert values(db, "SHOW SOURCES YIELD patterns") == [
        ["(:Firm {code})"],
        ["(:Payment {customer_id})"],
        ["(:Person {id})"],
    ]


def test_a_graph_without_records_keeps_another_table_with_the_same_key(db: rayft.Database) -> None:
    db.query("CREATE CONSTRAINT `Item from rows by id` FOR (n:Item) REQUIRE n.id IS UNIQUE")
    db.query("UNWIND range(1, 4) AS id CREATE (:Item {id: id, size: id, score: 1})")
    db.query("CREATE (:Item {id: 8, colour: 'red'}), (:Item {id: 9})")
    rows = [{"id": id, "size": id} for id in (1, 2, 3)]
    with pytest.raises(rayft.FrameError, match="1 of :Item would be lost"):
        db.refresh_nodes(rows, "Item", key="id")
    db.refresh_nodes(rows, "Item", key="id", unclaimed="leave")
    assert values(db, "MATCH (n:Item) RETURN n.id") == [1, 2, 3, 8]


def test_a_new_column_replaces_no_node_without_a_key(db: rayft.Database) -> None:
    db.import_files(file("visits.csv", "who,page\na,x\na,y\nb,x\nb,x\n"))
    db.query("MATCH (n:Visit) SET n.score = 1")
    summary = db.refresh_files(file("visits.csv", "page,ms,who\nx,1,a\nx,2,b\nx,3,b\nz,4,c\n"))
    assert (summary.added, summary.changed, summary.removed) == (1, 3, 1)
    assert values(db, "MATCH (n:Visit {score: 1}) RETURN n.ms") == [1, 2, 3]


def test_a_new_column_doubles_no_rows_without_a_key(db: rayft.Database) -> None:
    names = [
        file("people.csv", "id,name\n1,Ada\n2,Bob\n"),
        file("visits.csv", "who,page\na,x\na,x\n"),
        file("calls.csv", "source,target,cost\n1,2,5\n1,2,6\n"),
    ]
    db.import_files(*names, part="log")
    file("visits.csv", "who,page,ms\na,x,1\na,x,2\n")
    file("calls.csv", "source,target,cost,ms\n1,2,5,3\n1,2,6,\n")
    for _ in range(2):
        db.import_files(*names, part="log")
        assert values(db, "MATCH (n:Visit) RETURN n.ms") == [1, 2]
        assert values(db, "MATCH ()-[r]->() RETURN [r.cost, r.ms]") == [[5, 3], [6, None]]


def test_another_table_with_the_same_name_is_not_merged_unasked(db: rayft.Database) -> None:
    db.import_files(file("data.csv", "id,name,age\n1,Ada,36\n"))
    file("data.csv", "id,product,price\n1,tea,3\n")
    with pytest.raises(rayft.FrameError, match=r"(?s)with other columns.*same_as='data=data'"):
        db.import_files("data.csv")
    assert values(db, "MATCH (n) RETURN n.product") == [None]
    db.import_files("data.csv", same_as="data=data")
    db.import_files("data.csv")
    assert values(db, "MATCH (n) RETURN [n.name, n.product]") == [["Ada", "tea"]]


# ----------------------------------------------------------------- several sources


@pytest.mark.parametrize("as_file", [False, True])
def test_an_import_that_forgets_its_source_is_asked_for_it(
    db: rayft.Database, as_file: bool
) -> None:
    def load(id: int, **how: Any) -> None:
        if as_file:
            db.import_files(file("people.csv", f"id,name\n{id},Ada\n"), **how)
        else:
            db.import_nodes([{"id": id, "name": "Ada"}], "Person", key="id", **how)

    load(1, part="crm")
    with pytest.raises(rayft.FrameError, match="part='crm'"):
        load(1)
    load(2)  # these rows find nothing of that source


def test_an_import_without_a_source_never_outranks_a_named_one(db: rayft.Database) -> None:
    db.import_nodes([{"id": 1, "name": "Ada"}], "Person", key="id", part="crm")
    db.query("DROP SOURCE crm")
    db.import_nodes([{"id": 1, "name": "Ava"}], "Person", key="id")
    assert values(db, "MATCH (n) RETURN n.name") == ["Ava"]
    assert db.refresh_nodes([{"id": 1, "name": "Eve"}], "Person", key="id", part="crm").changed
    assert values(db, "MATCH (n) RETURN n.name") == ["Eve"]


def directory(
    db: rayft.Database, label: str, people: str, memberships: str
) -> tuple[Callable[..., Any], Callable[..., Any]]:
    """Load a directory whose user "a" is merged with a person. Return its two refreshes."""

    def refresh_people(*uids: str) -> Any:
        rows = [{"uid": uid, "shell": "sh"} for uid in uids]
        return db.refresh_nodes(rows, label, key="uid", part=people)

    def refresh_memberships(*uids: str) -> Any:
        rows = [{"user": uid, "group": 1} for uid in uids]
        start = label, {"uid": "user"}
        return db.refresh_relationships(rows, "MEMBER_OF", start=start, part=memberships, **MEMBER)

    db.import_nodes([{"id": 1}], "Group", key="id")
    db.import_nodes([{"id": 7}], "Person", key="id", part=people and "hr")
    refresh_people(*"abcd")
    refresh_memberships(*"abcd")
    merge(db, ":Person {id: 7}", "{uid: 'a'}")
    return refresh_people, refresh_memberships


@pytest.mark.parametrize("label", ["User", "Person"])
@pytest.mark.parametrize("sources", [("ldap", "ldap"), ("ldap", "acl"), ("ldap", ""), ("", "")])
def test_a_merged_person_who_leaves_loses_her_memberships(
    db: rayft.Database, label: str, sources: tuple[str, str]
) -> None:
    refresh_people, refresh_memberships = directory(db, label, *sources)
    refresh_people(*"bcd")
    refresh_memberships(*"cd")
    assert values(db, ADMINS) == ["c", "d"]
    assert values(db, "MATCH (n {id: 7}) RETURN [labels(n), n.uid]") == [[["Person"], None]]


def test_a_killed_refresh_is_finished_by_the_next(db: rayft.Database) -> None:
    for writes in count(1):
        db.query("CREATE OR REPLACE DATABASE neo4j")
        refresh, _ = directory(db, "User", "ldap", "ldap")
        was_killed = is_killed(lambda: refresh(*"bcde"), writes)  # noqa: B023
        refresh(*"bcde")
        found = values(db, "MATCH (n {id: 7}) RETURN [labels(n), properties(n)]")
        assert found == [[["Person"], {"id": 7, "rayftPart": "hr"}]]
        assert values(db, ADMINS) == [*"bcd"]
        if not was_killed:
            break
    assert writes > 3


def test_a_source_that_is_killed_while_it_joins_keeps_its_values(db: rayft.Database) -> None:
    def refresh(born: int | None) -> None:
        db.refresh_nodes([{"id": 1, "born": born}], "Person", key="id", part="crm")

    db.import_nodes([{"id": 1}], "Person", key="id", part="shop")
    assert is_killed(lambda: refresh(1815), 1)
    refresh(1815)
    refresh(None)
    assert values(db, "MATCH (n) RETURN n.born") == [None]


@pytest.mark.parametrize("first", ["crm", "shop"])
@pytest.mark.parametrize("mode", ["overwrite", "discard", "combine"])
def test_apoc_merges_keep_the_node_for_both_sources(
    db: rayft.Database, mode: str, first: str
) -> None:
    keys = {"crm": "id", "shop": "account"}
    for source, key in keys.items():
        db.import_nodes([{key: 1}], "Person", key=key, part=source)
    call = f"apoc.refactor.mergeNodes([a, b], {{properties: '{mode}'}})"
    merge(db, "{id: 1}", "{account: 1}", call)
    removed = [
        db.refresh_nodes([], "Person", key=keys[source], part=source, max_removed=1).removed
        for source in sorted(keys, key=first.__ne__)
    ]
    assert removed == [0, 1]


def test_apoc_merges_keep_a_relationship_for_both_sources(db: rayft.Database) -> None:
    db.import_nodes([{"id": 1}], "Group", key="id")
    how: dict[str, Any] = {"start": MEMBER["end"], **MEMBER}
    for source in "ab":
        db.import_relationships([{"group": 1}], "IN", part=source, **how)
    call = "apoc.refactor.mergeRelationships(all, {properties: 'overwrite'})"
    db.query(f"MATCH ()-[r]->() WITH collect(r) AS all CALL {call} YIELD rel RETURN 1")
    summaries = [db.refresh_relationships([], "IN", part=s, max_removed=1, **how) for s in "ba"]
    assert [summary.removed for summary in summaries] == [0, 1]


@pytest.mark.parametrize("size", [1, 3000])
def test_replacing_all_properties_keeps_the_source(db: rayft.Database, size: int) -> None:
    db.import_nodes([{"id": id} for id in range(size)], "Person", key="id", part="crm")
    for _ in range(3):  # a repeated statement may be compiled
        db.query("MATCH (p:Person) SET p = {id: p.id, seen: true}")
    assert db.refresh_nodes([{"id": -1}], "Person", key="id", max_removed=1).removed == 0
    assert db.refresh_nodes([], "Person", key="id", part="crm", max_removed=1).removed == size


def test_one_source_beside_an_application_is_asked_nothing(db: rayft.Database) -> None:
    rows = [{"id": id, "name": "x" if id < 4 else None} for id in range(1, 6)]
    db.import_nodes(rows, "Person", key="id")
    db.query("MATCH (n:Person WHERE n.id > 3) SET n.score = 1, n:Vip CREATE (:Vip)")
    assert db.refresh_nodes(rows[:3], "Person", key="id").removed == 2
