"""What later statements have only found, or have created again, on each way to commit."""

from contextlib import suppress

import pytest

import rayft
from rayft.graph.cypher.codegen import policy
from tests.support.follow_workload import until
from tests.unit.client import test_reverts_and_loads
from tests.unit.client.test_reverts_and_loads import REVERT, conflicts, span_of

pytestmark = pytest.mark.extended(needs="whole servers")

opened = test_reverts_and_loads.opened
db = test_reverts_and_loads.db

GRAPH = "CREATE (:C {id: 1, mail: 'a', x: 0})-[:R {w: 0}]->(:D {id: 2})"
ENDS = "MATCH (c:C), (d:D) "
TAG = "MERGE (:Tag {name: 'a'})"


def rows(db, query):
    return [row.values() for row in db.query(query)]


@pytest.fixture(params=["", "CYPHER optimizer=off ", "UNWIND range(1, 3) AS i "])
def prefix(request, monkeypatch):
    """Makes a statement run as generated code, by the plain operators, or as a batch."""
    way = policy.NEVER if request.param else policy.ALWAYS
    program = policy.Generated.program
    monkeypatch.setattr(policy.Generated, "program", lambda self, _: program(self, way))
    return request.param


@pytest.mark.sampled(14)
@pytest.mark.parametrize(
    ("bad", "later", "kinds"),
    [
        ("CREATE (:Tag {name: 'a'}), (:Tag {name: 'b'})", TAG, ["usedLater"]),
        ("CREATE (:Tag {name: 'a'})", "MERGE (:$('Tag'))", ["usedLater"]),
        ("CREATE (:Tag {name: 'b'})", TAG, []),
        (ENDS + "CREATE (c)-[:K]->(d)", ENDS + "MERGE (d)-[:K]-(c)", ["usedLater"]),
        (ENDS + "CREATE (c)-[:K]->(d)", ENDS + "MERGE (c)-[:R]->(d)", []),
        (ENDS + "CREATE (c)-[:K]->(:E)", ENDS + "MERGE (c)-[:K]->(:E)", ["usedLater"] * 2),
        (ENDS + "SET c.id = 5", "MERGE (:C {id: 5})", ["property"]),
        (ENDS + "SET c.x = 5", "MERGE (:C {id: 1})", []),
        ("MATCH ()-[r]->() SET r.w = 5", ENDS + "MERGE (c)-[:R {w: 5}]->(d)", ["property"]),
        (ENDS + "SET c.id = 5", "MERGE (c:C {id: 1}) SET c.y = 1", ["recreated"]),
        (ENDS + "SET c.mail = 'b'", "MERGE (c:C {mail: 'a'}) SET c.y = 1", ["recreated"]),
        (ENDS + "SET c.mail = 'b'", "MERGE (c:C {mail: 'z'}) SET c.x = 0", []),
        (ENDS + "REMOVE c:C", "MERGE (c:C {mail: 'a'}) SET c.id = 9", ["recreated"]),
        (ENDS + "DETACH DELETE c", "MERGE (c:C {mail: 'a'}) SET c.id = 9", ["recreated"]),
        ("MATCH ()-[r]->() DELETE r", ENDS + "MERGE (d)-[:R]-(c)", ["recreated"]),
        ("MATCH ()-[r]->() DELETE r", ENDS + "MERGE (d)-[:R]->(c)", []),
    ],
)
def test_a_later_merge_counts(db, prefix, bad, later, kinds):
    db.query(GRAPH)
    span = span_of(db, bad)
    db.query(prefix + later)
    assert conflicts(db, span) == kinds


@pytest.mark.parametrize(
    ("bad", "later", "kinds"),
    [
        ("CREATE (:Tag {name: 'a'})", "CALL apoc.merge.node(['Tag'], {name: 'a'})", ["usedLater"]),
        ("SET c.mail = 'b'", "CALL apoc.merge.node(['C'], {mail: 'a'}, {y: 1})", ["recreated"]),
        (
            "CREATE (c)-[:K]->(d)",
            ENDS + "CALL apoc.merge.relationship(c, 'K', {}, {}, d) YIELD rel RETURN 1",
            ["usedLater"],
        ),
        ("SET c.id = 5", "CREATE (:C {id: 1, y: 1})", ["recreated"]),
        ("REMOVE c:C", "CREATE (:C {mail: 'a'})", ["recreated"]),
        ("SET c.x = 5, c:L", "CREATE (:C {id: 1}), (:C {mail: 'a'})", []),
        ("CREATE (:Tag {name: 'a'})", "MATCH (t:Tag) RETURN t", []),
    ],
)
def test_other_statements(db, bad, later, kinds):
    db.query(GRAPH)
    span = span_of(db, ENDS + bad)
    db.query(later)
    assert conflicts(db, span) == kinds


def in_transaction(db, *, commits=True):
    with suppress(KeyError), db.transaction() as transaction:
        transaction.query(TAG).consume()
        if not commits:
            raise KeyError


def in_trigger(db, phase):
    db.query(f"CREATE TRIGGER t ON () CREATE {phase} COMMIT EXECUTE {TAG} MERGE (:Done)")
    db.query("CREATE ()")
    until(lambda: rows(db, "MATCH (n:Done) RETURN 1"))


def with_capture(db):
    db.query("ALTER DATABASE neo4j SET OPTION txLogEnrichment 'FULL'")
    change = rows(db, "CALL db.cdc.current()")
    db.query(TAG)
    assert rows(db, "CALL db.cdc.current()") == change


def in_branch(db, *statements):
    with db.branch("work") as branch:
        for statement in statements:
            branch.update() if statement is None else branch.query(statement)
        branch.merge()


WAYS = {
    "branch": lambda db: in_branch(db, TAG),
    "updated branch": lambda db: in_branch(db, TAG, "CREATE ()", None),
    "same value in a branch": lambda db: in_branch(db, "MATCH (t {name: 'a'}) SET t.name = 'a'"),
    "transaction": in_transaction,
    "batches": lambda db: db.query(f"UNWIND [1, 2] AS i CALL () {{ {TAG} }} IN TRANSACTIONS"),
    "row by row": lambda db: db.query(
        f"UNWIND range(1, 500) AS i CALL () {{ {TAG} MERGE (n:N) SET n.x = coalesce(n.x, 0) + 1 }}"
    ),
    "nested": lambda db: db.query("CALL apoc.cypher.doIt($text, {})", text=TAG),
    "before commit": lambda db: in_trigger(db, "BEFORE"),
    "after commit": lambda db: in_trigger(db, "AFTER"),
    "captured": with_capture,
}


@pytest.mark.parametrize("way", WAYS)
def test_a_match_counts_on_each_way(db, way):
    span = span_of(db, "CREATE (:Tag {name: 'a'}), (:Tag {name: 'b'})")
    WAYS[way](db)
    with pytest.raises(rayft.QueryError, match="a later commit has"):
        db.query(REVERT, span)
    db.query(f"{REVERT} ON CONFLICT KEEP PRESENT", span)
    assert rows(db, "MATCH (t:Tag) RETURN t.name") == [["a"]]


def test_a_match_that_is_rolled_back_or_reverted_does_not_count(db):
    span = span_of(db, TAG)
    in_transaction(db, commits=False)
    assert conflicts(db, span) == []
    db.query(REVERT, span_of(db, TAG))
    assert conflicts(db, span) == []


@pytest.mark.sampled(7)
@pytest.mark.parametrize("isolation", ["snapshot", "serializable"])
@pytest.mark.parametrize("way", ["", " IN BRANCH undo"])
@pytest.mark.parametrize(
    "statements", [[TAG], [TAG, "MATCH (t:Tag) DELETE t"], [TAG, "MATCH (t:Tag) REMOVE t:Tag"]]
)
@pytest.mark.parametrize("count", [1, 20])
def test_a_merge_that_is_open_during_a_revert_leaves_one_node(
    db, statements, way, isolation, count
):
    *_, span = (span_of(db, each) for each in statements)
    other = db.independent()
    try:
        with db.transaction(isolation=isolation) as transaction, other.branch("undo") as undo:
            for _ in range(count):
                transaction.query(TAG).consume()
            other.query(REVERT + way, span)
            undo.merge()
    except rayft.QueryError as error:
        assert error.code.endswith("Outdated")
        db.query(TAG)
    assert rows(db, "MATCH (t:Tag) RETURN t.name") == [["a"]]


NEW = "UNWIND range(1, 3000) AS i MERGE (:New {i: i})"


@pytest.mark.parametrize(
    ("isolation", "statements", "count"),
    [
        ("snapshot", [f"{TAG} MERGE (:New)"], 1),
        ("snapshot", [TAG], 0),
        ("snapshot", ["MATCH (c:C) RETURN c.mail", TAG, "MERGE (:New)"], 1),
        ("snapshot", ["MATCH (c:C) RETURN c.mail", *[TAG] * 20], 0),
        ("snapshot", ["MATCH (c:C) RETURN c.mail", NEW], 3000),
        ("snapshot", ["CREATE INDEX tags IF NOT EXISTS FOR (t:Tag) ON (t.name)"], 0),
        ("serializable", [TAG], 0),
        ("serializable", [TAG, NEW], 3000),
    ],
)
def test_an_open_merge_commits_beside_the_revert_of_other_data(db, isolation, statements, count):
    db.query("CREATE INDEX tags FOR (t:Tag) ON (t.name)")
    db.query(TAG)
    span = span_of(db, GRAPH)
    with db.transaction(isolation=isolation) as transaction:
        for statement in statements:
            transaction.query(statement).consume()
        db.independent().query(REVERT, span)
    assert rows(db, "RETURN COUNT { (:Tag) }, COUNT { (:New) }, COUNT { (:C) }") == [[1, count, 0]]


def test_a_branch_tells_its_parent_what_identifies_a_node(db):
    db.query(GRAPH)
    span = span_of(db, ENDS + "DETACH DELETE c")
    in_branch(db, TAG)
    assert conflicts(db, span) == []
    in_branch(db, "MERGE (c:C {mail: 'a'}) SET c.id = 9")
    assert conflicts(db, span) == ["recreated"]


def test_a_refresh_in_a_branch_protects_the_rows_that_it_confirms(db):
    test_reverts_and_loads.refresh(db, 1, 2)
    span = test_reverts_and_loads.refresh(db, 5, 2)
    with db.branch("work") as branch:
        test_reverts_and_loads.refresh(branch, 5, 3)
        branch.merge()
    assert conflicts(db, span) == ["property"]


def test_a_serializable_transaction_that_only_matches_commits_beside_other_writes(db):
    db.query(TAG)
    with db.transaction(isolation="serializable") as transaction:
        transaction.query(f"{TAG} RETURN COUNT {{ () }}").consume()
        db.independent().query("CREATE ()")


@pytest.mark.parametrize("has_constraint", [False, True])
@pytest.mark.parametrize("bad", ["SET c.mail = 'b'", "REMOVE c:C"])
def test_a_key_is_not_doubled_if_the_present_wins(db, bad, has_constraint):
    db.query("CREATE CONSTRAINT FOR (c:C) REQUIRE c.id IS UNIQUE")
    if has_constraint:
        db.query("CREATE CONSTRAINT FOR (c:C) REQUIRE c.mail IS UNIQUE")
    db.query(GRAPH)
    span = span_of(db, f"{ENDS} {bad} SET d.x = 1")
    db.query("MERGE (c:C {mail: 'a'}) SET c.y = 1")
    assert conflicts(db, span) == ["duplicate" if has_constraint else "recreated"]
    db.query(f"{REVERT} ON CONFLICT KEEP PRESENT", span)
    assert rows(db, "MATCH (c:C {mail: 'a'}), (d:D) RETURN c.y, d.x") == [[1, None]]


def test_a_branch_that_lacks_the_later_node_does_not_double_it(db):
    db.query(GRAPH)
    span = span_of(db, ENDS + "SET c.mail = 'b'")
    with db.branch("undo") as undo:
        db.query("MERGE (c:C {mail: 'a'}) SET c.y = 1")
        db.query(f"{REVERT} IN BRANCH undo", span)
        with pytest.raises(rayft.QueryError, match="in its place"):
            undo.merge()


def test_a_redo_does_not_double_a_node_that_another_revert_has_restored(db):
    merge = "MERGE (c:C {mail: 'a'}) ON CREATE SET c.x = %d"
    db.query(merge % 1)
    deletion = span_of(db, "MATCH (c:C) DELETE c")
    second = span_of(db, merge % 2)
    revert = span_of(db, lambda: db.query(REVERT, second))
    db.query(REVERT, deletion)
    assert conflicts(db, revert) == ["recreated"]


INDEX = "CREATE INDEX i FOR (n:C) ON (n.id)"
DROP = "DROP INDEX i"


@pytest.mark.parametrize(
    ("statements", "kinds"),
    [
        (["RETURN 1", INDEX, "CREATE INDEX IF NOT EXISTS FOR (n:C) ON (n.id)"], ["schema"]),
        (["RETURN 1", INDEX, "CREATE INDEX i IF NOT EXISTS FOR (n:C) ON (n.x)"], ["schema"]),
        (["RETURN 1", INDEX, DROP, INDEX], ["schema"]),
        (["RETURN 1", INDEX, "DROP INDEX j IF EXISTS"], []),
        (["RETURN 1", INDEX, DROP], []),
        ([INDEX, DROP, "DROP INDEX i IF EXISTS"], ["schema"]),
    ],
)
def test_an_index_that_was_asked_for_again_stays_as_it_is(db, statements, kinds):
    first, bad, *later = statements
    db.query(first)
    span = span_of(db, bad)
    for statement in later:
        db.query(statement)
    indexes = rows(db, "SHOW INDEXES YIELD name")
    assert conflicts(db, span) == kinds
    db.query(f"{REVERT} ON CONFLICT KEEP PRESENT", span)
    assert not kinds or rows(db, "SHOW INDEXES YIELD name") == indexes


@pytest.mark.parametrize(
    ("change", "kinds"),
    [
        (ENDS + "SET c.x = 5", ["property"]),
        (ENDS + "REMOVE c.x", ["property"]),
        (ENDS + "SET c:L", []),
        ("MATCH ()-[r]->() DELETE r", ["deletedLater"]),
        (INDEX, ["schema"]),
    ],
)
def test_a_branch_that_merges_the_same_change_keeps_it(db, change, kinds):
    db.query(GRAPH)
    with db.branch("same") as branch:
        branch.query(change)
        span = span_of(db, change)
        branch.merge()
    assert conflicts(db, span) == kinds
    db.query(f"{REVERT} ON CONFLICT KEEP PRESENT", span)
    assert not db.query("CALL rayft.past.diff($after)", span).data()


def test_an_import_protects_the_key_by_which_it_has_found_a_node(db):
    db.import_nodes([{"id": 1, "x": 0}, {"id": 2, "x": 0}], "C", key="id")
    span = span_of(db, "MATCH (c:C) SET c.id = c.id + 10")
    db.import_nodes([{"id": 11, "x": 1}], "C", key="id")
    assert conflicts(db, span) == ["property"]


@pytest.mark.parametrize("entity", ["(e:C)", "()-[e:R]->()"])
@pytest.mark.parametrize(
    ("later", "kinds"),
    [
        ("SET e = {id: 1}", ["property"]),
        ("SET e = {}", ["property"]),
        ("SET e = properties(e)", ["property"]),
        ("SET e = e", ["property"]),
        ("SET e += {secret: null}", ["property"]),
        ("SET e.secret = null", ["property"]),
        ("REMOVE e.secret", ["property"]),
        ("REMOVE e['sec' + 'ret']", ["property"]),
        ("SET e += {id: 1}", []),
        ("WITH e MATCH (d:D) SET d = {id: 2}", []),
    ],
)
def test_a_property_that_was_ruled_out_later_does_not_return(db, prefix, entity, later, kinds):
    db.query("CREATE (:C {id: 1, secret: 's'})-[:R {id: 1, secret: 's'}]->(:D)")
    span = span_of(db, f"MATCH {entity} REMOVE e.secret")
    db.query(f"{prefix} MATCH {entity} {later}")
    assert conflicts(db, span) == kinds
    db.query(f"{REVERT} ON CONFLICT KEEP PRESENT", span)
    assert rows(db, f"MATCH {entity} RETURN e.secret") == [[None if kinds else "s"]]


@pytest.mark.parametrize(
    "later",
    [
        "MERGE (c:C {id: 1}) ON MATCH SET c = {id: 1}",
        "MATCH (c:C) FOREACH (e IN [c] | SET e = {id: 1})",
        "MATCH (c:C) CALL (c) { SET c = {id: 1} } IN TRANSACTIONS",
        "MATCH (c:C) CALL apoc.create.removeProperties(c, ['mail']) YIELD node RETURN 1",
        "CALL apoc.merge.node(['C'], {id: 1}, {}, {mail: null})",
    ],
)
@pytest.mark.parametrize("is_in_branch", [False, True])
def test_an_absence_counts_on_each_way(db, later, is_in_branch):
    db.query(GRAPH)
    span = span_of(db, ENDS + "REMOVE c.mail")
    in_branch(db, later) if is_in_branch else db.query(later)
    assert conflicts(db, span) == ["property"]


@pytest.mark.parametrize(
    ("later", "labels"),
    [
        ("CALL apoc.create.setLabels(c, ['C']) YIELD node RETURN 1", ["C"]),
        ("REMOVE c:Admin", ["C"]),
        ("SET c = {id: 1}", ["Admin", "C"]),
    ],
)
def test_a_label_that_was_ruled_out_later_does_not_return(db, later, labels):
    db.query("CREATE (:C:Admin)")
    span = span_of(db, "MATCH (c:C) REMOVE c:Admin")
    db.query(f"MATCH (c:C) {later}")
    db.query(REVERT, span)
    assert sorted(rows(db, "MATCH (c:C) RETURN labels(c)")[0][0]) == labels


UNIQUE = "CREATE CONSTRAINT u FOR (n:C) REQUIRE n.id IS UNIQUE"
SET_TYPE = "ALTER CURRENT GRAPH TYPE SET { (:C => {id :: INTEGER}) }"
ALTER_TYPE = SET_TYPE.replace("SET", "ALTER")
OTHER_TYPE = "ALTER CURRENT GRAPH TYPE ADD { (:D => {id :: INTEGER}) }"


@pytest.mark.parametrize(
    ("first", "bad", "later", "is_conflict"),
    [
        (GRAPH, INDEX, "CALL apoc.schema.assert({C: ['id']}, {}, false)", True),
        (GRAPH, INDEX, "CALL apoc.schema.assert({D: ['id']}, {}, false)", False),
        (GRAPH, UNIQUE, "CALL schema.assert({}, {C: [['id']]}, {}, false)", True),
        (GRAPH, UNIQUE, "CALL schema.assert({D: ['id']}, {}, {}, false)", False),
        (INDEX, DROP, "CALL apoc.schema.assert({}, {})", True),
        (INDEX, DROP, "CALL schema.assert({}, {}, {})", True),
        (INDEX, DROP, "DROP ALL INDEXES", True),
        (INDEX, DROP, "DROP ALL CONSTRAINTS", False),
        (UNIQUE, "DROP CONSTRAINT u", SET_TYPE, True),
        (GRAPH, SET_TYPE, SET_TYPE, True),
        (GRAPH, SET_TYPE, ALTER_TYPE, True),
        (GRAPH, SET_TYPE, OTHER_TYPE, False),
        (GRAPH, UNIQUE, "MERGE (:C {id: 7})", False),
    ],
)
def test_a_schema_that_was_asked_for_as_a_whole_stays(db, first, bad, later, is_conflict):
    def schema():
        return rows(db, "SHOW INDEXES YIELD name") + rows(db, "SHOW CONSTRAINTS YIELD name")

    db.query(first)
    span = span_of(db, bad)
    db.query(later)
    asked = schema()
    assert conflicts(db, span) == ["schema"] * is_conflict
    db.query(f"{REVERT} ON CONFLICT KEEP PRESENT", span)
    assert (schema() == asked) == is_conflict


LOADS = {
    "import": lambda db: db.import_nodes([{"id": 2}], "C", key="id"),
    "refresh of a part": lambda db: db.refresh_nodes([{"id": 2}], "C", key="id", part="b"),
}


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_in_branch", [False, True])
@pytest.mark.parametrize("load", LOADS)
def test_the_constraint_of_a_key_stays_for_a_later_load(db, load, is_in_branch):
    first = span_of(db, lambda: db.import_nodes([{"id": 1}], "C", key="id"))
    db.import_nodes([{"id": 1}], "D", key="id")
    assert conflicts(db, first) == []
    with db.branch("work") as branch:
        LOADS[load](branch if is_in_branch else db)
        branch.merge()
    assert conflicts(db, first) == ["schema"]
    db.query(f"{REVERT} ON CONFLICT KEEP PRESENT", first)
    assert rows(db, "MATCH (c:C) RETURN c.id") == [[2]]
    assert len(rows(db, "SHOW CONSTRAINTS WHERE labelsOrTypes = ['C']")) == 1


def test_the_constraint_goes_once_both_imports_are_reverted(db):
    spans = [span_of(db, lambda id=id: db.import_nodes([{"id": id}], "C", key="id")) for id in "ab"]
    for span in reversed(spans):
        db.query(REVERT, span)
    assert rows(db, "SHOW CONSTRAINTS") == rows(db, "MATCH (n) RETURN n") == []


# --------------------------------------------------------------------- false merges of duplicates

PEOPLE = [{"id": id, "name": name} for id, name in enumerate(["Ada", "Ada L.", "Bob"])]
KNOWS = [{"start": 0, "end": 2}, {"start": 1, "end": 2}, {"start": 2, "end": 1}]
FALSE_MERGE = (
    "MATCH (a:P {id: 0}), (b:P {id: 1}) CALL apoc.refactor.mergeNodes([a, b], $config) "
    "YIELD node RETURN 1"
)
DUMP = (
    "MATCH (n:P) RETURN n {.*}, COLLECT { MATCH (n)-->(m) RETURN m.id ORDER BY m.id } ORDER BY n.id"
)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("way", ["", " IN BRANCH undo"])
def test_a_node_that_was_merged_again_gets_back_what_a_false_merge_took(db, way):
    refresh_people(db)
    ((name,),) = rows(db, "SHOW CONSTRAINTS YIELD name")
    db.query("DROP CONSTRAINT $name", name=name)
    original = rows(db, DUMP)
    span = span_of(db, lambda: db.query(FALSE_MERGE, config={"properties": "discard"}))
    with db.branch("undo"):
        if way:
            db.query(REVERT + way, span)
        db.query("MATCH (bob:P {id: 2}) MERGE (p:P {id: 1}) MERGE (p)-[:KNOWS]->(bob)")
        merge = "MERGE BRANCH `neo4j@undo` ON CONFLICT KEEP PARENT"
        db.query(merge if way else f"{REVERT} ON CONFLICT KEEP PRESENT", span)
    assert rows(db, DUMP) == original


def refresh_people(db):
    db.refresh_nodes(PEOPLE, "P", key="id", max_removed=1)
    db.refresh_relationships(KNOWS, "KNOWS", start=("P", "start"), end=("P", "end"), max_removed=1)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("is_refreshed", [False, True])
@pytest.mark.parametrize("merges_relationships", [False, True])
@pytest.mark.parametrize("properties", ["discard", "overwrite"])
def test_a_false_merge_is_reverted(db, properties, merges_relationships, is_refreshed):
    refresh_people(db)
    original = rows(db, DUMP)
    config = {"properties": properties, "mergeRels": merges_relationships}
    span = span_of(db, lambda: db.query(FALSE_MERGE, config=config))
    assert len(rows(db, DUMP)) == 2
    if is_refreshed:
        refresh_people(db)
        assert rows(db, DUMP) == original
    assert bool(conflicts(db, span)) == is_refreshed
    db.query(f"{REVERT} ON CONFLICT KEEP PRESENT", span)
    assert rows(db, DUMP) == original
    refresh_people(db)
    assert rows(db, DUMP) == original
