"""``rayft import neo4j://...``, from another Rayft and from a real Neo4j.

The latter runs if the variable NEO4J has the Bolt address of an empty Neo4j without a login:

    NEO4J=bolt://127.0.0.1:8687 pytest tests/unit/transfer/databases
"""

import os
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import ClientError

from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.cli.transfer.export_command import export
from rayft.cli.transfer.import_command import import_files
from rayft.client.bolt_connection import NotBolt
from rayft.client.job_handle import JobHandle
from rayft.graph.cypher.syntax.literals import cypher_name
from rayft.transfer.databases import bolt_source, source_graph
from rayft.transfer.databases.source_schema import (
    SourceSchema,
    missing_schema,
    read_schema,
)
from tests.unit.transfer.graph_stand_in import Crash
from tests.unit.transfer.test_round_trip import NAMES, NESTED_VALUES, VALUES

pytestmark = pytest.mark.extended(needs="whole servers")

NEO4J = os.environ.get("NEO4J", "")
MORE_VALUES = {
    "last date": "date('9999-12-31')",
    "second pass": "datetime('2024-10-27T02:30:00+02:00[Europe/Paris]')",
    "future summer": "datetime('2050-07-01T12:00[Europe/Paris]')",
    "before zones": "datetime('1880-07-01T12:00[Europe/Paris]')",
    "zone of UTC": "datetime('2024-07-01T12:00[UTC]')",
    "western time": "time('01:00-03:30')",
    "local times": "[localtime('12:00')]",
    "local date-times": "[localdatetime('2024-07-01T12:00')]",
}
SCHEMA = [
    "CREATE CONSTRAINT `the key` FOR (n:Person) REQUIRE (n.id, n.name) IS UNIQUE",
    "CREATE CONSTRAINT receipts FOR ()-[r:PAID]-() REQUIRE r.receipt IS UNIQUE",
    "CREATE INDEX ages FOR (n:`A b`) ON (n.age, n.`c``d`)",
    "CREATE INDEX amounts FOR ()-[r:PAID]-() ON (r.amount)",
    "CREATE TEXT INDEX names FOR (n:Person) ON (n.name)",
    "CREATE POINT INDEX places FOR (n:All) ON (n.earth)",
    "CREATE FULLTEXT INDEX words FOR (n:Person|Film) ON EACH [n.name, n.plot] "
    "OPTIONS {indexConfig: {`fulltext.analyzer`: 'english'}}",
    "CREATE VECTOR INDEX plots FOR (n:Person) ON (n.embedding) "
    "OPTIONS {indexConfig: {`vector.dimensions`: 2, `vector.similarity_function`: 'euclidean'}}",
]
PEOPLE = """
UNWIND range(1, 300) AS i
CREATE (p:Person {id: i, name: 'p' + i, embedding: [1.0, i * 1.0]})-[:PAID {receipt: i}]->(p)
"""


class Database:
    """A database that a test fills or looks at."""

    def __init__(self, address: str, auth: Any = None) -> None:
        self.address = address
        self.driver = neo4j.GraphDatabase.driver(address, auth=auth, telemetry_disabled=True)

    def __call__(self, text: str, **parameters: Any) -> list[list[Any]]:
        with self.driver.session() as session:
            return session.run(text, parameters).values()

    def clear(self) -> None:
        self("MATCH (n) DETACH DELETE n")
        for what, words in (("CONSTRAINT", "CONSTRAINTS"), ("INDEX", "INDEXES")):
            for (name,) in self(
                f"SHOW {words} YIELD name, type WHERE type <> 'LOOKUP' RETURN name"
            ):
                self(f"DROP {what} {cypher_name(name)}")

    def contents(self) -> list[Any]:
        """All but the ids, as the driver gives them."""
        nodes = {
            key: repr((sorted(labels), sorted(properties.items())))
            for key, labels, properties in self("MATCH (n) RETURN id(n), labels(n), properties(n)")
        }
        found = self("MATCH (a)-[r]->(b) RETURN id(a), id(b), type(r), properties(r)")
        ends = [(nodes[a], nodes[b], kind, repr(sorted(p.items()))) for a, b, kind, p in found]
        return [sorted(nodes.values()), sorted(ends)]

    def schema(self) -> list[Any]:
        columns = "name, entityType, labelsOrTypes, properties"
        indexes = self(f"SHOW INDEXES YIELD {columns}, type WHERE type <> 'LOOKUP'")
        return [sorted(indexes), sorted(self(f"SHOW CONSTRAINTS YIELD {columns}"))]


@pytest.fixture(scope="module")
def databases() -> Iterator[tuple[Database, Database]]:
    with BoltCluster(1) as first, BoltCluster(1) as second:
        pair = Database(f"bolt://{first.address()}"), Database(f"bolt://{second.address()}")
        with pair[0].driver, pair[1].driver:
            yield pair


def refuse_handshake(endpoint: Any) -> None:
    raise NotBolt("no Bolt server answers there", sent=False)


@pytest.fixture
def source(
    databases: tuple[Database, Database], request: Any, monkeypatch: pytest.MonkeyPatch
) -> Iterator[Database]:
    if getattr(request, "param", "") == "the driver":  # which reads other products
        monkeypatch.setattr(bolt_source, "BoltConnection", refuse_handshake)
    if getattr(request, "param", "") != "Neo4j":
        databases[0].clear()
        yield databases[0]
        return
    if not NEO4J:
        pytest.skip("the variable NEO4J names no Neo4j")
    real = Database(NEO4J)
    with real.driver:
        assert not real("MATCH (n) RETURN 1 LIMIT 1") and real.schema() == [[], []], "not empty"
        yield real
        real.clear()


@pytest.fixture
def target(databases: tuple[Database, Database]) -> Database:
    databases[1].clear()
    return databases[1]


Run = Callable[..., str]


@pytest.fixture
def run(target: Database, capsys: pytest.CaptureFixture[str]) -> Run:
    """Runs the command against the target, checks its status, and returns what it has printed."""

    def run(*arguments: str, status: int = 0) -> str:
        capsys.readouterr()
        found = import_files(["--address", target.address, *arguments])
        said = "".join(capsys.readouterr())
        assert found == status, said
        return said

    return run


@pytest.mark.sampled(1)
@pytest.mark.parametrize("source", ["Rayft", "the driver", "Neo4j"], indirect=True)
def test_all_values_names_indexes_and_constraints(
    source: Database, target: Database, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    pytest.importorskip("neo4j.vector")  # earlier drivers get no vectors and UUIDs
    monkeypatch.setattr(source_graph, "_BLOCK_BYTES", 4_000)
    source("CREATE (:All {bytes: $bytes})-[:HAS]->()", bytes=b"\0\xff")
    for name, text in {**VALUES, **MORE_VALUES}.items():
        try:
            source(f"MATCH (a:All)-[r]->() SET a.`{name}` = {text}, r.`{name}` = {text}")
        except ClientError:
            assert source.address == NEO4J and any(w in text for w in ("uuid", "vector", "apoc"))
    for name in map(cypher_name, NAMES):
        source(f"MATCH (a:All) CREATE (a)-[:{name} {{{name}: 1}}]->(:{name}:Named {{{name}: 2}})")
    for statement in (PEOPLE, *SCHEMA):
        source(statement)

    said = run(source.address.replace("bolt:", "neo4j:"))

    assert "315 nodes and 314 relationships" in said and "8 indexes and constraints" in said
    assert "counts of all labels and types equal" in said
    assert target.contents() == source.contents()
    assert target.schema() == source.schema()
    # The driver reads both sides alike, so it could hide a value that it has changed.
    for name, text in MORE_VALUES.items():
        if not text.startswith("["):
            shown = f"MATCH (a:All) RETURN toString(a.`{name}`)"
            assert target(shown) == source(shown)
    assert target("CALL db.index.fulltext.queryNodes('words', 'p7') YIELD node RETURN node.id") == [
        [7]
    ]
    nearest = "CALL db.index.vector.queryNodes('plots', 1, [1, 9]) YIELD node RETURN node.id"
    assert target(nearest) == [[9]]


@pytest.mark.parametrize("source", ["Neo4j"], indirect=True)
def test_values_that_cannot_be_copied(source: Database, target: Database, run: Run) -> None:
    fossil = "(:Fossil {name: 'a', born: date('-4000-01-01')})"
    source(f"CREATE {fossil}-[:R {{at: date('+10000-01-01')}}]->()")
    said = run(source.address, status=1)
    assert "the property born of :Fossil nodes" in said and "at of :R relationships" in said
    assert target.contents() == [[], []]
    run(source.address, "--yes", status=1)
    assert target("MATCH (n:Fossil)-[r]->() RETURN properties(n), keys(r)") == [[{"name": "a"}, []]]


@pytest.mark.parametrize("source", ["Neo4j"], indirect=True)
def test_swapped_addresses(source: Database, target: Database, run: Run) -> None:
    target("CREATE ()")
    assert "is not a Rayft server" in run(target.address, "-a", source.address, status=1)
    assert source.contents() == [[], []]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("form", ["jsonl", "csv", "graphml", "cypher"])
def test_an_export_keeps_local_times(
    source: Database, target: Database, run: Run, tmp_path: Path, form: str
) -> None:
    source(f"CREATE ({{a: {MORE_VALUES['future summer']}, b: [{MORE_VALUES['before zones']}]}})")
    path = str(tmp_path / ("graph" if form == "csv" else f"graph.{form}"))
    assert export(["--address", source.address, path]) == 0
    run(path)
    shown = "MATCH (n) RETURN toString(n.a), toString(n.b[0])"
    assert target(shown) == source(shown)


def test_what_cannot_be_copied_is_said_first(
    source: Database, target: Database, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    with_maps = source_graph._NODES.replace("properties(x)", "x {.*, m: {a: 1}, l: [1, 'a']}")
    monkeypatch.setattr(source_graph, "_NODES", with_maps)  # as Memgraph can have them
    source("CREATE (:A {a: 1}), (:A {a: 2})")
    source("CREATE INDEX taken FOR (n:A) ON (n.a)")
    target("CREATE INDEX taken FOR (n:B) ON (n.b)")
    for flags in ((), ("--check-only",)):
        said = run(source.address, *flags, status=1)
        assert (
            "the property m of :A nodes" in said and "property l of" in said and "2 times" in said
        )
        assert "`taken`" in said and target.contents() == [[], []]
    run(source.address, "--yes", status=1)
    assert target.contents() == source.contents()


def test_nested_values_are_copied_into_a_database_with_the_option(
    source: Database, target: Database, run: Run
) -> None:
    option = "ALTER DATABASE neo4j SET OPTION nestedProperties"
    try:
        source(f"{option} true")
        source(f"CREATE (:A {{m: {NESTED_VALUES['plain map']}, l: [1, 2.5, date()]}})")
        source("CREATE INDEX part FOR (n:A) ON (n.m.a)")
        assert run(source.address, status=1).count("SET OPTION nestedProperties true") == 3
        target(f"{option} true")
        run(source.address)
        assert (target.contents(), target.schema()) == (source.contents(), source.schema())
    finally:
        source(f"{option} false")
        target(f"{option} false")


def test_a_second_copy_needs_a_flag(source: Database, target: Database, run: Run) -> None:
    source("CREATE (:A)-[:R]->(:B)")
    source("CREATE INDEX FOR (n:A) ON (n.a)")
    run(source.address)
    assert "--append" in run(source.address, status=1)
    assert "counts of all labels and types equal" in run(source.address, "--append")
    assert target("MATCH (:A)-[r:R]->(:B) RETURN count(r)") == [[2]]


def test_counts_that_differ_are_shown(source: Database, target: Database, run: Run) -> None:
    source("CREATE (:A {a: 1})-[:R]->(:B), (:A {a: 1})")
    target("CREATE CONSTRAINT FOR (n:A) REQUIRE n.a IS UNIQUE")
    assert "nothing was imported" in run(source.address, status=1)
    said = run(source.address, "--bad-tolerance", "2", status=1)
    assert "2 :A nodes in the source, 1 here" in said and "1 row was left out" in said


@pytest.mark.slow
@pytest.mark.parametrize("changes", [False, True])
def test_a_copy_that_was_cut_off(
    source: Database, target: Database, run: Run, monkeypatch: pytest.MonkeyPatch, changes: bool
) -> None:
    monkeypatch.setattr(source_graph, "_BLOCK_BYTES", 4_000)
    source(PEOPLE)
    send = JobHandle.run

    def dies(cluster: JobHandle, text: str, parameters: Any, name: str = "") -> Any:
        rows = send(cluster, text, parameters, name)
        if "/1/" in name and "/1/0+" not in name:  # a later batch of nodes
            raise Crash
        return rows

    with monkeypatch.context() as patch, pytest.raises(Crash):
        patch.setattr(JobHandle, "run", dies)
        run(source.address)
    if changes:
        source("MATCH (p:Person {id: 1}) SET p.name = 'new'")
        assert "has changed since" in run(source.address, status=1)
        run(source.address, "--undo")
    else:
        assert "had been imported before" in run(source.address)
    assert target.contents() == source.contents()


def test_the_source_has_a_login_of_its_own(
    target: Database, run: Run, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    login = ("ada", passwords.hash_password("hunter2"))
    with BoltCluster(1, AuthenticationSettings(enabled=True, administrator=login)) as cluster:
        address, user = f"bolt://{cluster.address()}", ("--source-username", "ada")
        with cluster.driver(auth=("ada", "hunter2")) as driver:
            driver.execute_query("CREATE ()")
        monkeypatch.setenv("NEO4J_PASSWORD", "hunter2")
        assert "--source-username" in run(address, status=1)
        assert "RAYFT_SOURCE_PASSWORD" in run(address, *user, status=2)
        monkeypatch.setenv("RAYFT_SOURCE_PASSWORD", "hunter3")
        said = run(address, *user, status=1) + run(
            address.replace("//", "//ada:hunter2@"), status=2
        )
        assert "refused the login" in said and "hunter" not in said
        (tmp_path / "password").write_text("hunter2\n")
        user += ("--source-password-file", str(tmp_path / "password"))
        assert "movies" in run(address, *user, "--source-database", "movies", status=1)
        assert "--source-database" in run(f"{address}/movies", *user, status=2)
        run(address, *user, "--source-database", "neo4j")
    assert target("MATCH (n) RETURN count(n)") == [[1]]


def test_a_script_may_commit_in_batches(target: Database, run: Run, tmp_path: Path) -> None:
    (tmp_path / "a.cypher").write_text(
        "CREATE (:A {note: 'in transactions'});\n"
        "UNWIND [1, 2, 3] AS i CALL (i) { CREATE (:A) } IN TRANSACTIONS OF 2 ROWS;\n"
    )
    run(str(tmp_path / "a.cypher"))
    assert target("MATCH (n) RETURN count(n)") == [[4]]


def answers(rows: dict[str, list[dict[str, Any]]]) -> Callable[[str], list[dict[str, Any]]]:
    def query(text: str) -> list[dict[str, Any]]:
        if text not in rows:
            raise ClientError._hydrate_neo4j(code="Memgraph.ClientError.A.B", message="mismatched")
        return rows[text]

    return query


def test_the_schema_in_the_forms_that_memgraph_shows() -> None:
    indexes = [
        ("label", "A", None),
        ("label+property", "A", ["a"]),
        ("label+property", "A b", ["a", "b"]),
        ("edge-type+property", "R", "a"),
        ("point", "A", "place"),
        ("label_text (name: words)", "A", ["title"]),
        ("label+property_vector", "A", "v"),
        ("edge-property", None, "a"),
    ]
    constraints = [
        ("unique", "A", ["a"], ""),
        ("exists", "A", "a", ""),
        ("data_type", "A", "t", "LOCALTIME"),
        ("data_type", "A", "m", "MAP"),
    ]
    vector = {"index_name": "near", "label": ":A", "property": "v", "dimension": 2}
    columns = ("constraint type", "label", "properties", "data_type")
    rows = {
        "SHOW INDEX INFO": [
            dict(zip(("index type", "label", "property"), row, strict=True)) for row in indexes
        ],
        "SHOW CONSTRAINT INFO": [dict(zip(columns, row, strict=True)) for row in constraints],
        "SHOW VECTOR INDEX INFO": [{**vector, "capacity": 64, "metric": "cos"}],
    }
    schema = missing_schema(read_schema(answers(rows)), SourceSchema())
    assert schema.constraints == [
        "CREATE CONSTRAINT ON (n:`A`) ASSERT n.`a` IS UNIQUE",
        "CREATE CONSTRAINT ON (n:`A`) ASSERT EXISTS (n.`a`)",
        "CREATE CONSTRAINT ON (n:`A`) ASSERT n.`t` IS TYPED LOCAL TIME",
    ]
    assert schema.indexes == [
        "CREATE INDEX ON :`A b`(`a`, `b`)",
        "CREATE EDGE INDEX ON :`R`(`a`)",
        "CREATE POINT INDEX ON :`A`(`place`)",
        "CREATE TEXT INDEX `words` ON :`A`(`title`)",
        'CREATE VECTOR INDEX `near` ON :`A`(`v`) WITH CONFIG {"dimension": 2, "capacity": 64, '
        '"metric": "cos"}',
    ]
    assert len(schema.problems) == 2 and "MAP" in schema.problems[1]
    assert "cannot be listed" in read_schema(answers({})).problems[0]


def test_a_source_can_only_have_indexes_and_constraints_created() -> None:
    btree = (
        "CREATE BTREE INDEX `a` FOR (n:`A`) ON (n.`a`) OPTIONS {indexConfig: "
        "{`spatial.wgs-84.max`: [180.0, 90.0]}, indexProvider: 'native-btree-1.0'}"
    )
    texts = [btree, "MATCH (n) DETACH DELETE n", "DROP INDEX a", "DROP USER ada", None]
    indexes = [{"name": "a", "type": "BTREE", "createStatement": text} for text in texts]
    rows = {"SHOW CONSTRAINTS YIELD *": [], "SHOW INDEXES YIELD *": indexes}
    schema = missing_schema(read_schema(answers(rows)), SourceSchema())
    assert schema.indexes == ["CREATE INDEX `a` FOR (n:`A`) ON (n.`a`)"]
    assert len(schema.problems) == 4


def test_the_offset_z_and_the_zone_utc_stay_apart(
    source: Database, target: Database, run: Run
) -> None:
    texts = ["2024-07-01T12:00:01Z", "2024-07-01T12:00:01Z[UTC]"]
    source("CREATE (:A {at: [text IN $texts | datetime(text)]})", texts=texts)
    run(source.address)
    assert target("MATCH (a:A) RETURN [at IN a.at | toString(at)]") == [[texts]]
