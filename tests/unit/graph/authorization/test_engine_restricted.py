"""Users who may not see or change everything. ``tests/queries/differential/restricted.py`` has the
bulk.
"""

import re
from pathlib import Path

import numpy as np
import pytest
from msgspec.structs import replace

import rayft.graph
from rayft.graph.authorization.privileges import privileges, restrictions_of
from rayft.graph.authorization.restricted.view import RestrictedRoot, stored_root
from rayft.graph.cypher.codegen import ALWAYS, NEVER
from rayft.graph.errors import ConnectedNodeError, ConstraintError, GraphError
from rayft.graph.library.procedures.bulk_procedures import encode_column
from rayft.graph.library.procedures.bulk_reads import decode_page
from rayft.graph.storage.reading.interface import GraphReads
from rayft.graph.storage.store import Root
from rayft.graph.storage.write_set import WriteSet
from rayft.graph.values.vector import Vector
from tests.unit.graph.engine_support import Graph

pytestmark = pytest.mark.randomized

FORBIDDEN = "Neo.ClientError.Security.Forbidden"
ALL = privileges("ALL")
NO_SECRETS = ALL | privileges("TRAVERSE", labels=["Secret"], types=["SPIES"], denied=True)
NO_SALARY = ALL | privileges("READ", labels=["Boss"], keys=["salary"], denied=True)
# What a view refuses. A name that is added to Root goes here, or into the view.
WITHHELD = [
    "add_names",
    "alive",
    "changes",
    "distrust_index",
    "empty",
    "entry_key",
    "epoch",
    "exact_entries",
    "has_duplicates",
    "has_packs",
    "heap_owners",
    "labels_members",
    "live_max",
    "member_keys",
    "members_between",
    "memory_bytes",
    "names_of",
    "node_columns",
    "own_alive",
    "own_labels",
    "own_node_columns",
    "own_relationship_columns",
    "own_table",
    "own_topology",
    "range_entries",
    "ranges",
    "rebuild_wrong_indexes",
    "relationship_columns",
    "search_bytes",
    "searches",
    "set_packing",
    "skip_ids_of",
    "table",
    "topology",
]


@pytest.fixture
def graph() -> Graph:
    return Graph(
        "CREATE CONSTRAINT person FOR (n:Person) REQUIRE n.name IS UNIQUE",
        "CREATE (a:Person {name: 'Ann', salary: 1})-[:KNOWS]->"
        "(b:Person:Boss {name: 'Bo', salary: 9}),"
        " (a)-[:KNOWS]->(:Person:Secret {name: 'Cy'}), (b)-[:SPIES]->(a)",
    )


def limits_for(graph, given, **names):
    return replace(graph.limits, restrictions=restrictions_of(given, **names))


def run(graph, given, *texts, policy=NEVER, **names):
    """The rows of the last statement of a restricted user's transaction, which is committed."""
    limits = limits_for(graph, given, **names)
    transaction = graph.transaction(limits=limits, explicit=len(texts) > 1, shared=True)
    transaction.code_generation = policy
    rows = [transaction.run(graph.engine.prepare(text)).rows() for text in texts][-1]
    graph.root = stored_root(transaction.root)
    return rows


def test_each_name_of_a_root_is_offered_by_the_view_or_withheld():
    public = {name for name in dir(Root) if not name.startswith("_")}
    assert sorted(public - set(dir(RestrictedRoot))) == WITHHELD
    assert set(dir(GraphReads)) & set(WITHHELD) == {"changes"}


@pytest.mark.parametrize("policy", [NEVER, ALWAYS])
def test_a_denied_type_stays_hidden_among_too_many_to_list(policy):
    graph = Graph(
        "CREATE (a:A), (b:B) FOREACH (i IN range(1, 200) | CREATE (a)-[:$('T' + i)]->(b))"
    )
    given = privileges("ALL") | privileges("MATCH", labels=(), types=("T7",), denied=True)
    for text in (
        "MATCH ()-[r]->() RETURN count(r)",
        "MATCH (a:A) RETURN COUNT { (a)--() }",
        "MATCH (:B)-[r]-() RETURN count(DISTINCT id(r))",
        "MATCH (a:A), (b:B) RETURN size([(a)-[r]->(b) | id(r)])",
        "CALL db.relationshipTypes() YIELD relationshipType RETURN count(*)",
    ):
        assert run(graph, given, text, policy=policy) == [(199,)], text


def test_only_these_modules_look_behind_a_view():
    folder = Path(rayft.graph.__path__[0])
    users = [path for path in folder.rglob("*.py") if re.search(r"stored_root\(", path.read_text())]
    assert sorted(path.stem for path in users) == [
        "batches",  # to tell which writes a search by label could have found
        # The diff compares blocks, and then applies the restrictions itself.
        "branch_procedures",
        # To refuse a load from which the part or the rows of an entity are hidden.
        "bulk_reads",
        "delete",  # for the memory that a deletion takes
        "graph_schema",  # it takes the counters of chunks, and then applies the rules itself
        "hidden_values",  # to refuse a rewrite that would destroy what its caller cannot see
        "layouts",  # for the state of the labels and properties that a cached layout depends on
        "load_procedures",  # to tell whether the graph was emptied since a load's last batch
        "local_searches",  # for the counts that decide whether a search becomes a job
        "neighbours",  # for the state and the cost of a copy, which it reads through the view
        # To name the state that other processes must have; it reads nothing of it.
        "parallel_execution",
        "prepared",  # for when to plan again
        "procedure_writes",  # as "batches", for the log of its pending writes
        "samples",  # for when to sample again; the samples come from the view
        "statement_writer",  # for the memory that a write takes
        "stored",  # for the counts by which a search chooses its method
        "transaction",  # for changes of the schema, and for the fork that becomes the head
        "view",
    ]


def test_the_parts_of_a_read_depend_on_neither_privileges_nor_hidden_ids():
    visible = np.arange(40) * 100 + 9_000

    def parts(hidden, given, pattern):
        graph, write_set = Graph(), WriteSet()
        write_set.create_nodes(np.array(hidden), ("Secret",), {})
        write_set.create_nodes(visible, ("Person",), {})
        graph.root.apply(write_set)
        prepared = graph.engine.prepare(f"MATCH {pattern} RETURN id(n)")
        transaction = graph.transaction(limits=limits_for(graph, given))
        return [transaction.run(prepared, {}, (part, 8)).rows() for part in range(8)]

    expected = parts([4_100], ALL, "(n:Person)")
    assert [id for rows in expected for (id,) in rows] == visible.tolist()
    for hidden in ([4_100], [8_000, 8_001], range(8_500)):
        assert parts(hidden, NO_SECRETS, "(n)") == expected


def test_what_a_view_does_not_offer_is_refused(graph):
    with pytest.raises(GraphError, match="may not see the whole graph") as caught:
        run(graph, NO_SECRETS, "CALL db.cdc.query()")
    assert caught.value.code == FORBIDDEN


def test_a_user_from_whom_nothing_is_hidden_reads_the_root_itself(graph):
    limits = limits_for(graph, privileges("MATCH"))
    assert graph.transaction(limits=limits, read_only=True).root is graph.root


def test_a_visible_node_shows_all_its_labels(graph):
    boss = privileges("MATCH", labels=["Boss"])
    assert run(graph, boss, "MATCH (n:Person) RETURN labels(n)") == [(["Person", "Boss"],)]


def test_indexes_and_constraints_on_what_is_denied_are_not_listed(graph):
    graph.run("CREATE INDEX secret FOR (n:Secret) ON (n.name)")
    graph.run("CREATE FULLTEXT INDEX words FOR (n:Secret|Boss) ON EACH [n.name]")
    graph.run("CREATE INDEX pay FOR (n:Boss) ON (n.salary)")
    given = NO_SECRETS | NO_SALARY
    assert run(graph, given, "SHOW INDEXES YIELD name") == [("person",)]
    assert run(graph, given, "CALL db.labels()") == [("Person",), ("Boss",)]
    search = "CALL db.index.fulltext.queryNodes('words', 'bo cy') YIELD node RETURN node.name"
    assert run(graph, given, search) == [("Bo",)]


@pytest.mark.parametrize("policy", [NEVER, ALWAYS])
def test_a_transaction_sees_its_own_writes_until_it_ends(graph, policy):
    count = "MATCH (n:Secret) RETURN count(n)"
    assert run(graph, NO_SECRETS, "CREATE (:Secret)", count, policy=policy) == [(1,)]
    assert run(graph, NO_SECRETS, count) == [(0,)]


@pytest.mark.parametrize("policy", [NEVER, ALWAYS])
def test_removing_a_label_uncovers_nothing_before_it_is_committed(graph, policy):
    salary = "MATCH (n {name: 'Bo'}) RETURN n.salary"
    assert run(graph, NO_SALARY, "MATCH (n) REMOVE n:Boss", salary, policy=policy) == [(None,)]


def test_replacing_all_properties_keeps_the_hidden_ones(graph):
    run(graph, NO_SALARY, "MATCH (n:Boss) SET n = {name: 'Bob'}")
    assert graph.value("MATCH (n:Boss) RETURN properties(n)") == {"name": "Bob", "salary": 9}


@pytest.mark.parametrize("policy", [NEVER, ALWAYS])
@pytest.mark.parametrize("texts", [[], ["RETURN 1"]])
def test_a_hidden_holder_of_a_unique_value_is_not_named(graph, policy, texts):
    with pytest.raises(ConstraintError, match="hidden from this user") as caught:
        run(graph, NO_SECRETS, *texts, "MERGE (:Person {name: 'Cy'})", policy=policy)
    assert not re.search(r"\d", caught.value.message)
    ann = graph.node_ids()[0]
    with pytest.raises(ConstraintError, match=rf"Node\({ann}\) already exists .* 'Ann'"):
        run(graph, NO_SECRETS, *texts, "CREATE (:Person {name: 'Ann'})", policy=policy)


@pytest.mark.parametrize(
    "texts",
    [
        ["CREATE CONSTRAINT FOR (n:Boss) REQUIRE n.salary IS UNIQUE"],
        ["MATCH (n:Boss) SET n:Paid"],
        ["CREATE (:Paid {salary: 1})", "MATCH (n:Boss) SET n:Paid"],
    ],
)
def test_the_error_of_a_constraint_shows_no_hidden_value(graph, texts):
    graph.run("CREATE CONSTRAINT FOR (n:Paid) REQUIRE n.salary IS UNIQUE")
    graph.run("MATCH (n:Boss) SET n.salary = 777 CREATE (:Boss {salary: 777})")
    with pytest.raises(ConstraintError) as caught:
        run(graph, NO_SALARY, *texts)
    assert "777" not in caught.value.message


def test_a_subquery_that_deletes_for_many_rows_keeps_to_the_privileges(graph):
    text = (
        "UNWIND range(1, 20) AS i CALL (i) { MATCH (n:Person {name: 'Ann'}) "
        "OPTIONAL MATCH (n)-[l:LAST]->(old) DETACH DELETE old CREATE (n)-[:LAST]->(:Log {i: i}) }"
    )
    with pytest.raises(GraphError, match="DELETE"):
        run(graph, ALL | privileges("DELETE", labels=["Log"], denied=True), text)
    run(graph, NO_SECRETS, text)
    assert graph.column("MATCH (l:Log) RETURN l.i") == [20]
    with pytest.raises(ConnectedNodeError, match="cannot see all of them"):
        run(graph, NO_SECRETS, text.replace("(n)-[l:LAST]->(old)", "(old:Boss)"))


def test_writing_an_unchanged_value_takes_the_privilege(graph):
    graph.run("UNWIND range(1, 50) AS i CREATE (:Log {i: i, k: 1})")
    given = ALL | privileges("SET PROPERTY", keys=["k"], denied=True)
    with pytest.raises(GraphError, match="`k`"):
        run(graph, given, "MATCH (l:Log) SET l += {i: 0, k: 1}")


def test_a_node_with_a_hidden_relationship_is_not_deleted(graph):
    with pytest.raises(ConnectedNodeError, match="cannot see all of them"):
        run(graph, NO_SECRETS, "MATCH (n:Boss) DETACH DELETE n")


@pytest.mark.parametrize(
    ("text", "privilege"),
    [
        ("CREATE (:Person {name: 'Di'})", None),
        ("MERGE (n:Person {name: 'Di'}) SET n:Person, n.name = 'Do'", None),
        ("CREATE (:Person:Boss)", "SET LABEL"),
        ("CREATE (:Boss)", "CREATE"),
        ("CREATE (:Person {salary: 1})", "SET PROPERTY"),
        (
            "MATCH (n:Boss) CALL apoc.create.setProperty(n, 'salary', 1) YIELD node FINISH",
            "SET PROPERTY",
        ),
        ("CALL apoc.cypher.doIt('MATCH (n:Boss) REMOVE n:Boss', {})", "REMOVE LABEL"),
        ("MATCH (n:Boss) CREATE (n)-[:KNOWS]->(n)", "CREATE"),
        ("CREATE (n:Person) DELETE n", "DELETE"),
    ],
)
def test_a_refusal_names_the_missing_privilege(graph, text, privilege):
    given = privileges("MERGE", labels=["Person"], types=(), keys=["name"])
    if privilege is None:
        run(graph, given, text)
        assert graph.root.label_count("Person") == 4
        return
    with pytest.raises(GraphError, match=f"the privilege {privilege} is missing") as caught:
        run(graph, given, text)
    assert caught.value.code == FORBIDDEN


@pytest.mark.parametrize(
    ("flag", "text"),
    [
        ("new_labels", "MATCH (n:Boss) SET n:New"),
        ("new_types", "CREATE ()-[:NEW]->()"),
        ("new_keys", "CREATE ({new: 1})"),
        ("new_keys", "CREATE ({new: null})"),
    ],
)
def test_a_new_name_takes_its_own_privilege(graph, flag, text):
    run(graph, ALL, "CREATE (:Boss {salary: 1})-[:KNOWS]->()", **{flag: False})
    with pytest.raises(GraphError, match="CREATE NEW"):
        run(graph, ALL, text, **{flag: False})


@pytest.fixture(scope="module")
def large() -> Graph:
    """Of many chunks. Two of three nodes are secret, and one in a thousand is a tenant's."""
    return Graph(
        "CREATE INDEX FOR (n:Item) ON (n.id)",
        "UNWIND range(0, 8999) AS i CREATE (n:Item {id: i, text: 'all w' + i % 500})",
        "MATCH (n:Item) WHERE n.id % 3 > 0 SET n:Secret",
        "MATCH (n:Item) WHERE n.id % 1000 = 0 SET n:Tenant",
        "MATCH (n:Item) MATCH (m:Item {id: n.id / 2}) CREATE (n)-[:UP]->(m)",
        "CREATE FULLTEXT INDEX words FOR (n:Item) ON EACH [n.text]",
    )


@pytest.mark.parametrize("policy", [NEVER, ALWAYS])
@pytest.mark.parametrize(
    "text",
    [
        "MATCH (n:Item) RETURN count(n), sum(n.id)",
        "MATCH (n) RETURN n.id SKIP 5 LIMIT 3",
        "MATCH ()-->() RETURN count(*)",
        "MATCH (n:Item) RETURN n.id ORDER BY n.id DESC LIMIT 3",
        "MATCH (n:Item {id: 0})<-[*]-(m) RETURN count(DISTINCT m)",
        "CALL db.schema.relTypeProperties()",
        "CALL db.index.fulltext.queryNodes('words', 'w0') YIELD node RETURN node.id",
    ],
)
@pytest.mark.parametrize(
    ("given", "hidden"),
    [(NO_SECRETS, "n:Secret"), (privileges("MATCH", labels=["Tenant", "Boss"]), "NOT n:Tenant")],
)
@pytest.mark.not_randomized
def test_answers_on_a_graph_of_many_chunks(large, given, hidden, text, policy):
    copy = _COPIES.get(hidden) or _COPIES.setdefault(hidden, large.fork())
    copy.run(f"MATCH (n) WHERE {hidden} DETACH DELETE n")
    assert run(large.fork(), given, text, policy=policy) == copy.run(text)


_COPIES: dict[str, Graph] = {}


@pytest.mark.not_randomized
def test_hidden_words_do_not_change_a_score(large):
    search = "CALL db.index.fulltext.queryNodes('words', 'w0') YIELD score RETURN max(score)"
    other = large.fork()
    other.run("UNWIND range(1, 300) AS i CREATE (:Item:Secret {text: 'w0'})")
    ((score,),) = run(other, NO_SECRETS, search)
    # Six of 3,000 visible texts have the word. The 3,000 are estimated.
    assert score == pytest.approx(np.log(3_001 / 6.5) / 2.2, rel=0.02)
    assert other.value(search) < 0.8 * score


def test_a_search_of_all_properties_is_limited_if_some_are_hidden(graph, monkeypatch):
    graph.run("CREATE TEXT INDEX everything ON :Person")
    search = "CALL db.index.fulltext.queryNodes('everything', 'bo') YIELD node RETURN node.name"
    nameless = ALL | privileges("READ", labels=["Boss"], keys=["name"], denied=True)
    assert run(graph, nameless, search) == []
    monkeypatch.setattr("rayft.graph.authorization.restricted.texts._OWN_DOCUMENTS_MAX", 2)
    assert run(graph, NO_SECRETS, search) == [("Bo",)]
    with pytest.raises(GraphError, match="Create a full-text index on the properties"):
        run(graph, nameless, search)


@pytest.mark.not_randomized
def test_explain_shows_estimates_of_what_is_visible(large):
    prepared = large.engine.prepare("EXPLAIN MATCH (n:Item) RETURN n")
    estimates = [
        large.transaction(limits=limits).run(prepared).plan["args"]["EstimatedRows"]
        for limits in (large.limits, limits_for(large, privileges("MATCH", labels=["Tenant"])))
    ]
    assert estimates == [9_000, 9]


def test_a_refresh_reads_no_hidden_node(graph):
    ann, _, cy, *_ = graph.node_ids()
    ids = {"ids": encode_column(Vector.from_values([cy, ann]))}

    def column(given, call):
        prepared = graph.engine.prepare(f"CALL rayft.import.{call} YIELD page RETURN page")
        ((page,),) = graph.transaction(limits=limits_for(graph, given)).run(prepared, ids).rows()
        return decode_page(page)[0].to_list()

    for given, name in ((ALL, "Cy"), (NO_SECRETS, None)):
        assert column(given, "read(true, $ids, ['name'])") == [name, "Ann"]
        assert (cy in column(given, "scan(true, 'Person', 0)")) == bool(name)


def test_an_import_finds_no_hidden_node_by_its_key(graph):
    keys = {"keys": encode_column(Vector.from_values(["Ann", "Cy"]))}
    find = graph.engine.prepare("CALL rayft.import.find('Person', 'name', $keys)")
    ann, _, cy, *_ = graph.node_ids()
    for given, wanted in ((ALL, [ann, cy]), (NO_SECRETS, [ann, -1])):
        ((ids,),) = graph.transaction(limits=limits_for(graph, given)).run(find, keys).rows()
        assert np.frombuffer(ids, "<i8").tolist() == wanted
