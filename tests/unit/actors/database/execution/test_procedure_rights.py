"""Every procedure, with every role, directly and through every way of running a string."""

import random
import re
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import ClientError, Forbidden

from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.auth.users import User, Users
from rayft.actors.database.databases.directory import FIRST
from rayft.actors.database.execution.engine_factory import GraphReader, library_engine
from rayft.actors.database.execution.needs import rights_for
from rayft.actors.database.execution.query_settings import QuerySettings
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.execution.user_code import make_registration
from rayft.actors.database.rpc.requests import Request
from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.runtime.procedure import Procedure
from rayft.graph.cypher.syntax.clauses import LOAD_CSV
from rayft.graph.engine import Engine, QueryLimits, Transaction
from rayft.graph.errors import GraphError
from rayft.graph.gds.adapters import GDS_ALGORITHMS
from rayft.graph.library.apoc.periodic import PERIODIC
from rayft.graph.library.triggers.procedures import APOC_TRIGGERS
from rayft.graph.storage.store import IdAllocator, Root

pytestmark = pytest.mark.extended(needs="generated cases")

# All others require the right to read, and the right to write if they write.
RESTRICTED = {
    "db.cdc.query": Right.ADMINISTER,
    "rayft.changes.records": Right.ADMINISTER,
    "apoc.schema.assert": Right.SCHEMA,
    "schema.assert": Right.SCHEMA,
    "db.createIndex": Right.SCHEMA,
    "db.createNodeKey": Right.SCHEMA,
    "db.createUniquePropertyConstraint": Right.SCHEMA,
    LOAD_CSV: Right.LOAD,
    "my.procedure": Right.ADMINISTER,
    **dict.fromkeys(APOC_TRIGGERS.procedures, Right.ADMINISTER),
}
# Statements that run the statement $s.
READING = [
    "CALL apoc.cypher.run($s, {})",
    "CALL apoc.cypher.runTimeboxed($s, {}, 60000)",
    "CALL apoc.when(true, $s)",
    "CALL apoc.when(false, '', $s)",
    "CALL apoc.case([true, $s])",
    "CALL apoc.export.json.query($s, null, {stream: true})",
    "CALL apoc.export.csv.query($s, null, {stream: true})",
    "RETURN apoc.cypher.runFirstColumnMany($s, {})",
    "RETURN apoc.cypher.runFirstColumnSingle($s, {})",
    "SHOW PROCEDURES YIELD name LIMIT 1 RETURN apoc.cypher.runFirstColumnMany($s, {})",
    "PROFILE CALL apoc.cypher.run($s, {})",
    "CALL apoc.cypher.run('CALL apoc.cypher.run($t, {}) YIELD value RETURN 1', {t: $s})",
    "CALL apoc.export.csv.query($s, null, {stream: true})",
    "CALL apoc.export.json.query($s, null, {stream: true})",
    "CALL my.query($s)",
    "CALL apoc.cypher.run('CALL my.query($t) YIELD value RETURN 1', {t: $s})",
    "CALL apoc.periodic.iterate($s, 'RETURN 1', {})",
]
WRITING = [
    "CALL apoc.cypher.doIt($s, {})",
    "CALL apoc.cypher.runWrite($s, {})",
    "CALL apoc.cypher.runMany($s, {})",
    "CALL apoc.do.when(true, $s)",
    "CALL apoc.do.case([true, $s])",
    "CALL do.when(true, $s)",
    "CALL do.case([true, $s])",
    "CALL { CALL apoc.cypher.doIt($s, {}) YIELD value RETURN value } IN TRANSACTIONS RETURN 1",
    "CALL apoc.periodic.iterate('RETURN 1 AS i', $s, {})",
    "CALL periodic.iterate('RETURN 1 AS i', $s, {})",
    "CALL apoc.periodic.commit($s + ' LIMIT 1')",
]
DIRECTLY = ""
WAYS = [DIRECTLY, *READING, *WRITING]
EDITOR = {Right.READ, Right.WRITE, Right.LOAD}
ROLES = {
    "admin": set(Right),
    "architect": EDITOR | {Right.SCHEMA},
    "editor": EDITOR,
    "publisher": EDITOR,
    "reader": {Right.READ},
}
LOGINS = {role: login for login, role in enumerate(ROLES, 10)}
# These run strings, so they keep their bodies. Each of them is among the ways above.
RUNNERS = (
    *sorted({name for way in WAYS for name in re.findall(r"CALL ((?:apoc|do)[\w.]+)", way)}),
    *PERIODIC.procedures,
)
# These cannot be replaced: the parser turns the first into SET, and the engine makes the second.
FIXED = ("db.create.set", "mg.")
PROCEDURES = {
    name: procedure
    for name, procedure in Engine()._procedures.items()
    if name == LOAD_CSV or not name.startswith("@")
}


def query(graph: GraphReader, text: str) -> Iterator[int]:
    yield len(list(graph.query(text)))


def secrets() -> Iterator[str]:
    yield "secret"


def secret(x: int) -> int:
    return x


REGISTERED = dict(
    [
        make_registration(query, "my.query", None),
        make_registration(secrets, "my.procedure", None, "administer"),
        make_registration(secret, "my.function", None, "administer"),
    ]
)


class Server:
    """An engine and a guard. Procedures keep their signatures and rights, and only note a call."""

    def __init__(self) -> None:
        self.called: list[str] = []
        self.procedures: dict[str, Procedure] = {}
        self.guard = PrivilegeGuard()
        users = [User(role, "", login, (role,)) for role, login in LOGINS.items()]
        self.guard.set_users(Users(users), 100)
        self.world: dict[str, Any] = {"now": 0, "random": random.Random(0)}
        settings = QuerySettings(user_functions=True)
        self.engine = library_engine(
            REGISTERED, settings, Runtime(run_reads=print), self._new_engine
        )

    def _new_engine(self, own: Any, functions: Any, _: Procedure) -> Engine:
        self.procedures = {
            name: replace(procedure, rows=partial(self._note, name))
            for name, procedure in {**PROCEDURES, "my.procedure": own["my.procedure"]}.items()
            if not name.startswith(RUNNERS + FIXED)
        }
        return Engine({**own, **self.procedures}, functions, self.procedures[LOAD_CSV])

    def _note(self, name: str, *_: Any) -> list[Any]:
        self.called.append(name)
        return []

    def run(self, role: str, way: str, statement: str) -> None:
        authorize = partial(self.guard.authorize, Request(login=LOGINS[role]), FIRST)
        prepared = self.engine.prepare(way or statement)
        for right, name in rights_for(prepared):
            authorize(right, name)
        limits = QueryLimits(authorize=authorize)
        transaction = Transaction(
            self.engine, Root.empty(), IdAllocator(0, 0), limits=limits, **self.world
        )
        list(transaction.run(prepared, {"s": statement}).rows())

    def check(self, name: str, way: str) -> None:
        """The procedure is called for exactly those roles that have the rights."""
        procedure = self.procedures[name]
        arguments = ", ".join(["null"] * len(procedure.inputs))
        yields = f" YIELD `{procedure.columns[0]}` AS x" if procedure.columns else ""
        call = f"CALL {name}({arguments}){yields}"
        if name == LOAD_CSV:
            call = "LOAD CSV FROM 'file:///a.csv' AS x"
        needed = {RESTRICTED.get(name, Right.READ)}
        if (procedure.writes and not procedure.only_catalog) or way in WRITING or "periodic" in way:
            needed.add(Right.WRITE)
        for role, rights in ROLES.items():
            self.called.clear()
            statement = f"{call} RETURN 0 * count(*) AS n"  # apoc.periodic.commit ends at 0
            if procedure.writes and way in READING:
                with pytest.raises(GraphError):
                    self.run(role, way, statement)
                assert needed <= rights or not self.called, (name, role, way)
            elif needed <= rights:
                self.run(role, way, statement)
                assert name in self.called, (name, role, way)
            else:
                with pytest.raises(GraphError, match="needs the role") as refusal:
                    self.run(role, way, statement)
                assert refusal.value.code == "Neo.ClientError.Security.Forbidden"
                assert not self.called, (name, role, way)


@pytest.fixture(scope="module")
def server() -> Server:
    return Server()


def test_which_procedures_are_restricted(server: Server) -> None:
    found = {**PROCEDURES, **server.procedures}
    assert {n: p.right for n, p in found.items() if p.right is not Right.READ} == RESTRICTED


def test_every_procedure_that_takes_a_statement_is_among_the_ways() -> None:
    takes_one = re.compile(r"statement|cypher.*|(if|else|input)_?query", re.IGNORECASE)
    for name, procedure in PROCEDURES.items():
        if any(takes_one.fullmatch(argument) for argument, _ in procedure.inputs):
            assert name in RUNNERS or name.startswith("apoc.trigger.")  # which only store it


@pytest.mark.slow
@pytest.mark.parametrize("way", WAYS)
def test_restricted_procedures_in_every_way(server: Server, way: str) -> None:
    for name in (*RESTRICTED, "db.labels", "apoc.create.node"):
        server.check(name, way)


def test_every_procedure_directly_and_in_one_other_way(server: Server) -> None:
    # One function declares all algorithms of gds, so one of them stands for the others here.
    others = tuple(f"gds.{each.name}." for each in GDS_ALGORITHMS[1:])
    for number, name in enumerate(n for n in server.procedures if not n.startswith(others)):
        server.check(name, DIRECTLY)
        server.check(name, WAYS[1 + number % (len(WAYS) - 1)])


@pytest.mark.slow
@pytest.mark.parametrize("way", WAYS)
def test_every_procedure_in_every_way(server: Server, way: str) -> None:
    for name in server.procedures:
        server.check(name, way)


@pytest.mark.parametrize("way", [way for way in WAYS if "periodic" not in way])
def test_a_restricted_function_in_every_way(server: Server, way: str) -> None:
    server.run("admin", way, "RETURN my.function(0) AS n")
    with pytest.raises(GraphError, match=r"Calling my\.function needs the role admin"):
        server.run("architect", way, "RETURN my.function(0) AS n")


def test_an_unknown_right_is_refused() -> None:
    with pytest.raises(ValueError, match="'admin' is not a right: use one of read, write"):
        make_registration(secret, None, None, "admin")


# ----------------------------------------------------------------------------- on servers

CHANGES = "CALL db.cdc.earliest() YIELD id AS start CALL db.cdc.query(start) YIELD id RETURN id"
LOAD = "LOAD CSV FROM 'file:///a.csv' AS row RETURN row[0] AS name"


@pytest.fixture(scope="module")
def drivers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, neo4j.Driver]]:
    folder: Path = tmp_path_factory.mktemp("import")
    (folder / "a.csv").write_text("Ada\nBob\n")
    first = ("admin", passwords.hash_password("secret"))
    authentication = AuthenticationSettings(enabled=True, administrator=first)
    queries = QuerySettings(import_directory=str(folder))
    with BoltCluster(1, authentication, queries=queries) as cluster:
        found = {
            role: cluster.driver(auth=(role, "secret")) for role in ("admin", "editor", "reader")
        }
        ask = found["admin"].execute_query
        for role in ("editor", "reader"):
            ask(f"CREATE USER {role} SET PASSWORD 'secret' CHANGE NOT REQUIRED")
            ask(f"GRANT ROLE {role} TO {role}")
        ask("ALTER DATABASE neo4j SET OPTION txLogEnrichment 'FULL'")
        ask("CREATE (:Secret)")
        yield found
        for driver in found.values():
            driver.close()


@pytest.mark.parametrize(
    "way",
    [
        "CALL apoc.cypher.run($s, {})",
        "CALL apoc.cypher.doIt($s, {})",
        "CALL apoc.periodic.iterate($s, 'RETURN 1', {})",
    ],
)
@pytest.mark.parametrize("isolation", ["", "snapshot", "serializable"])
def test_a_cached_plan_gives_nobody_the_change_log(
    drivers: dict[str, neo4j.Driver], way: str, isolation: str
) -> None:
    def run(role: str) -> list[Any]:
        with drivers[role].session() as session:
            if not isolation:
                return session.run(way, s=CHANGES).values()
            with session.begin_transaction({"rayft.isolation": isolation}) as transaction:
                return transaction.run(way, s=CHANGES).values()

    assert run("admin")
    for role in ("editor", "reader"):
        with pytest.raises(Forbidden, match="needs the role"):
            run(role)


def test_load_csv_in_a_string(drivers: dict[str, neo4j.Driver]) -> None:
    with drivers["editor"].session() as session:
        batches = "CALL apoc.periodic.iterate($s, 'CREATE (:P {name: name})', {batchSize: 1})"
        assert session.run(batches, s=LOAD).single(strict=True)["committedOperations"] == 2
    with pytest.raises(Forbidden, match="LOAD CSV needs the role editor"):
        drivers["reader"].execute_query("CALL apoc.cypher.run($s, {})", s=LOAD)


def test_a_wrong_string_fails_its_own_request_only(drivers: dict[str, neo4j.Driver]) -> None:
    with drivers["editor"].session() as session:
        for first in ("MATCH (n RETURN n", "CALL apoc.create.node([], {}) YIELD node RETURN node"):
            with pytest.raises(ClientError):
                session.run("CALL apoc.periodic.iterate($s, 'CREATE ()', {})", s=first).consume()
        assert session.run("RETURN 1").values() == [[1]]


def test_commit_needs_the_rights_that_strings_used(drivers: dict[str, neo4j.Driver]) -> None:
    ask = drivers["admin"].execute_query
    ask("GRANT ROLE architect TO editor")
    inner = "CALL apoc.schema.assert({A: ['x']}, {}) YIELD label RETURN label"
    with drivers["editor"].session() as session:
        transaction = session.begin_transaction()
        assert transaction.run("CALL apoc.cypher.doIt($s, {})", s=inner).values()
        ask("REVOKE ROLE architect FROM editor")
        with pytest.raises(Forbidden):
            transaction.commit()
    assert not ask("SHOW RANGE INDEXES").records
