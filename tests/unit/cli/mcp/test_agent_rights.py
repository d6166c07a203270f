"""The rights that the database leaves an agent, and how the agent's branch follows its parent."""

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from itertools import count
from pathlib import Path
from types import SimpleNamespace

import pytest

import rayft
from rayft.cli.mcp.answers import AnswerLimits
from rayft.cli.mcp.branch_updates import BranchUpdates
from rayft.cli.mcp.command import mcp as command
from rayft.cli.mcp.rights import Grants
from rayft.cli.mcp.tools import AgentTools
from tests.unit.actors.database.gateway.commands.test_roles_over_bolt import started_site

pytestmark = pytest.mark.extended(needs="whole servers")

LIMITS = AnswerLimits(rows_max=100, bytes_max=2_000)
GUARD = (
    "CREATE TRIGGER guard ON () CREATE BEFORE COMMIT EXECUTE UNWIND createdVertices AS n "
    "CALL apoc.util.validate(n:Forbidden, 'forbidden by the guard', [])"
)
COUNT = "MATCH (n) RETURN count(n) AS n"
LOAD = "LOAD CSV FROM 'file:///secret.csv' AS row RETURN row"
NAMES = (f"db{number}" for number in count())


@pytest.fixture(scope="module")
def opened(tmp_path_factory: pytest.TempPathFactory) -> Iterator[rayft.Database]:
    files: Path = tmp_path_factory.mktemp("files")
    (files / "secret.csv").write_text("kept\n")
    with rayft.open(files / "graph", import_directory=files, allow_user_functions=True) as db:
        db.register(lambda x: x + 1, name="my.Next")
        db.register(lambda: [(1,)], name="my.rows", columns=["x"])
        yield db


@pytest.fixture
def db(opened: rayft.Database) -> rayft.Database:
    opened.query("CREATE DATABASE $name", name=(name := next(NAMES)))
    opened.use(name).query("CREATE (:Doc {text: 'tea'})")
    return opened.use(name)


def ask(tools: AgentTools, text: str, *, writes: bool = False) -> str:
    return tools.answer(partial(tools.query, text, None, writes=writes))


def nested(statement: str) -> str:
    return f'CALL apoc.cypher.doIt("{statement}", {{}})'


def check_forbidden(db: rayft.Database, statement: str, words: str = "this agent") -> None:
    with pytest.raises(rayft.QueryError, match=words) as caught:
        db.query(statement).all()
    assert caught.value.code.endswith("Forbidden"), statement


@pytest.mark.parametrize("branch", ["agent", None])
def test_the_database_leaves_an_agent_only_its_data_and_schema(
    db: rayft.Database, branch: str | None
) -> None:
    db.query(GUARD)
    agent = AgentTools(db, branch, LIMITS, 60, Grants(files=True, functions=True)).db
    for statement in (
        "CREATE TRIGGER t ON () DELETE BEFORE COMMIT EXECUTE MATCH (n) DETACH DELETE n",
        "DROP TRIGGER guard",
        "CALL apoc.trigger.add('t', 'RETURN 1', {})",
        "CALL apoc.trigger.pause('guard')",
        nested("CALL apoc.trigger.removeAll()"),
        "ENABLE TTL EVERY '1s'",
        "USE neo4j CREATE ()",
        "USE neo4j MATCH (n) RETURN n",
        f"MERGE BRANCH agent INTO {db.name}",
        f"CREATE BRANCH other FROM {db.name}",
        "CREATE DATABASE other",
        "CREATE USER eve SET PASSWORD 'a long password'",
    ):
        check_forbidden(agent, statement)
    with pytest.raises(rayft.QueryError, match="forbidden by the guard"):
        agent.query("CREATE (:Forbidden)")
    agent.run_script(
        "CREATE INDEX i FOR (n:New) ON (n.x); CREATE CONSTRAINT FOR (n:New) REQUIRE n.y IS UNIQUE;"
        "CREATE (:New {x: 1})-[:NEW]->(); DROP INDEX i; CALL gds.graph.project('g', '*', '*');"
        "CALL gds.pageRank.write('g', {writeProperty: 'rank'}); MATCH (n:Doc) DELETE n"
    )
    assert "New" in str(agent.schema())
    db.query("DROP TRIGGER guard")  # the person's handle keeps its rights


@pytest.mark.parametrize(
    ("statement", "grants", "flag"),
    [
        (LOAD, Grants(files=True), "--allow_files"),
        ("RETURN my.Next(1)", Grants(functions=True), "--allow_functions"),
        ("RETURN MY.next(1)", Grants(functions=True), "--allow_functions"),
        ("CALL my.rows() YIELD x RETURN x", Grants(functions=True), "--allow_functions"),
    ],
)
def test_files_and_registered_code_need_their_flags(
    db: rayft.Database, statement: str, grants: Grants, flag: str
) -> None:
    for _ in range(3):  # a repeated read takes a shorter way
        db.query(statement, read=True).all()
    other = Grants(not grants.files, not grants.functions)
    for text in (statement, nested(statement).replace("doIt", "run")):
        assert "1 row." in ask(AgentTools(db, None, LIMITS, 60, grants), text)
        with pytest.raises(rayft.QueryError, match=flag):
            ask(AgentTools(db, None, LIMITS, 60, other), text)


def test_an_agent_has_no_right_that_its_user_lacks() -> None:
    with started_site() as site:

        def connect(user: str) -> rayft.Database:
            return rayft.connect(f"bolt://{site.cluster.address()}", auth=(user, "secret"))

        site.ask("ada", "CREATE (:Doc), (:Secret)", "neo4j")
        granted = ("ACCESS ON DATABASE *", "BRANCH ON DATABASE *", "MATCH {*} ON GRAPH * NODES Doc")
        site.user("bot", *granted)
        with connect("bot") as db:
            tools = AgentTools(db, "agent", LIMITS, 60, Grants(files=True))
            site.ask("ada", "CREATE (:Doc), (:Secret)", "neo4j")
            assert ask(tools, COUNT) == '{"n": 2}\n1 row.'
            assert "Committed" in ask(tools, "CREATE (:Doc)", writes=True)
            check_forbidden(tools.db, LOAD, "'bot' has")
            check_forbidden(AgentTools(db, None, LIMITS, 60).db, "CREATE ()", "'bot' has")
        with connect("ada") as db:
            check_forbidden(AgentTools(db, "boss", LIMITS, 60).db, GUARD)


def test_an_unchanged_branch_follows_its_parent_and_a_changed_one_is_told(
    db: rayft.Database,
) -> None:
    tools = AgentTools(db, "agent", LIMITS, 60)
    tools._updates = BranchUpdates(db, f"{db.name}@agent", 60, clock=lambda: 0)
    ask(tools, "CALL gds.graph.project('g', '*', '*')")
    db.query("CREATE ()")
    assert ask(tools, COUNT) == '{"n": 2}\n1 row.'
    assert "true" in ask(tools, "RETURN gds.graph.exists('g')")
    db.query(GUARD)
    with pytest.raises(rayft.QueryError, match="forbidden by the guard"):
        ask(tools, "CREATE (:Forbidden)", writes=True)
    ask(tools, "CREATE ()", writes=True)
    db.query("CREATE (), ()")
    assert ask(tools, COUNT).startswith('{"n": 3}\n1 row.\nThis branch is 2 changes behind')
    long = tools.answer(lambda: "x" * 9_000)
    assert len(long) <= LIMITS.bytes_max and "2 changes behind" in long
    db.query(long.rpartition(" or run ")[2].removesuffix("."))
    assert ask(tools, COUNT) == '{"n": 5}\n1 row.'


def test_no_update_ends_a_running_call_or_follows_a_slow_look_at_once(db: rayft.Database) -> None:
    branch = db.branch("agent")
    now = [0.0]

    def clock() -> float:
        now[0] += 1
        return now[0]

    updates = BranchUpdates(db, branch.name, 60, clock)
    with updates.call():
        db.query("CREATE ()")
        now[0] += 100
        with updates.call():
            assert branch.review().behind == 1
    for behind in (0, 1):
        with updates.call():
            assert branch.review().behind == behind
        db.query("CREATE ()")


def test_an_agent_that_is_given_the_past_stays_there(db: rayft.Database) -> None:
    db.query(f"ALTER DATABASE {db.name} SET OPTION pastRetention '1h'")
    db.query("CREATE ()")
    past = db.as_of(db.bookmark)
    db.query("CREATE ()")
    for branch in (None, "agent"):
        assert ask(AgentTools(past, branch, LIMITS, 60), COUNT).startswith('{"n": 2}\n')
    past.branch("old")
    answer = ask(AgentTools(db, "old", LIMITS, 60), COUNT)
    assert answer.startswith('{"n": 2}\n1 row.\nThis branch is 1 change behind')


@pytest.mark.sampled(1)
@pytest.mark.parametrize("flag", ["", "files", "functions"])
def test_each_flag_grants_its_own_right(
    opened: rayft.Database, monkeypatch: pytest.MonkeyPatch, flag: str
) -> None:
    pytest.importorskip("mcp")
    allowed = []

    def try_both(tools: AgentTools, **_: object) -> SimpleNamespace:
        for right, statement in (("files", LOAD), ("functions", "RETURN my.Next(1)")):
            with suppress(rayft.QueryError):
                ask(tools, statement)
                allowed.append(right)
        return SimpleNamespace(run=lambda: None)

    monkeypatch.setattr("rayft.cli.mcp.server.mcp_server", try_both)
    assert command([opened.serve(port=0), *[f"--allow_{flag}"] * bool(flag)]) == 0
    assert "".join(allowed) == flag


def test_a_missing_privilege_is_no_missing_database() -> None:
    with started_site() as site:
        site.user("bot", "BRANCH ON DATABASE *")
        site.ask("ada", "DENY ACCESS ON DATABASE neo4j TO PUBLIC", "system")
        with rayft.connect(f"bolt://{site.cluster.address()}", auth=("bot", "secret")) as db:
            for handle in (db, db.use("neo4j")):
                for open_branch in (handle.branch, handle.open_branch):
                    with pytest.raises(rayft.QueryError, match=r"ACCESS|access") as caught:
                        open_branch("agent")
                    assert caught.value.code.endswith(".Forbidden")
