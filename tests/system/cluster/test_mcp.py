"""``rayft mcp``, with the client of the package ``mcp``."""

import asyncio
import json
import sys
from pathlib import Path

import pytest

import rayft
from rayft.cli.mcp.answers import AnswerLimits
from rayft.cli.mcp.command import mcp as command
from rayft.cli.mcp.tools import AgentTools
from rayft.cli.stop_command import stop
from rayft.cli.subcommand import PROGRAM
from tests.project.manual.examples import examples

pytestmark = pytest.mark.extended(needs="other programs")

LIMITS = AnswerLimits(rows_max=3, bytes_max=2_000)


@pytest.fixture
def db(tmp_path):
    with rayft.open(tmp_path / "graph", shared=True) as db:
        db.query("CREATE (:Doc {text: 'Green tea', n: 1})-[:LIKE {why: 'hot tea'}]->(:Doc)")
        yield db


def count(db):
    return db.query("MATCH (n) RETURN count(n)").single()[0]


async def call(client, tool, *, fails=False, **arguments):
    result = await client.call_tool(tool, arguments)
    assert result.is_error == fails, result
    return result.content[0].text


@pytest.mark.slow
def test_several_sessions_at_once(db, tmp_path):
    mcp = pytest.importorskip("mcp")

    def session(*arguments):
        arguments = [*PROGRAM[1:], "mcp", *arguments]
        return mcp.Client(
            mcp.StdioServerParameters(command=PROGRAM[0], args=arguments, cwd=tmp_path)
        )

    async def sessions():
        async with (
            session("graph") as reader,
            session("./graph", "--branch", "agent") as first,
            session("--branch=agent", db.serve()) as second,
        ):
            names = [tool.name for tool in (await reader.list_tools()).tools]
            assert names == ["schema", "query", "search"]
            assert "(:Doc)-[:LIKE]->(:Doc)" in await call(reader, "schema")
            assert "can only read" in await call(reader, "query", fails=True, query="CREATE ()")
            assert "db.labels" in await call(reader, "query", fails=True, query="CALL db.lables()")
            writes = [
                call(one, "write", query="CREATE ({n: $n})", parameters={"n": number})
                for number, one in enumerate([first, second] * 5)
            ]
            hits, *answers = await asyncio.gather(call(reader, "search", words="tea"), *writes)
            assert "Green tea" in hits and all('"nodes-created": 1' in one for one in answers)
            assert count(db) == 2
            db.open_branch("agent").merge()
            assert "12" in await call(reader, "query", query="MATCH (n) RETURN count(n)")
            db.open_branch("agent").drop()
            assert "was dropped" in await call(first, "write", fails=True, query="CREATE ()")
            await call(second, "write", query="CREATE ()")
            assert (count(db), count(db.use("neo4j@agent"))) == (12, 13)

    asyncio.run(sessions())


OUTSIDE = (
    "MERGE BRANCH agent",
    "/* */ cypher 25 merge branch agent into neo4j",
    "\\u004dERGE BRANCH agent",
    "USE neo4j CREATE ()",
    "\\u0055SE neo4j CREATE ()",
    "CALL () { USE neo4j CREATE () }",
    "USE graph.byName('neo4j') CREATE ()",
    "USE DATABASE neo4j",
    "RETURN 1; MERGE BRANCH agent",
    "CALL apoc.cypher.doIt('USE neo4j CREATE ()', {})",
    "CALL apoc.cypher.doIt('MERGE BRANCH agent', {})",
    "CALL apoc.trigger.install('neo4j', 't', 'CREATE ()', {})",
    "CREATE OR REPLACE DATABASE neo4j",
    "CALL rayft.handle.access()",
    "WITH 1 AS x CALL rayft.handle.access() YIELD secret RETURN secret",
    "SHOW USERS",
    "BACKUP DATABASE",
    "BEGIN",
)


def test_an_agent_stays_in_its_branch(db):
    tools = AgentTools(db, "agent", LIMITS, 60)
    tools.query("CREATE ()", None, writes=True)
    for statement in OUTSIDE:
        with pytest.raises(rayft.RayftError):
            pytest.fail(statement + tools.query(statement, None, writes=True))
    with pytest.raises(rayft.QueryError, match="read access mode"):
        tools.query("CALL apoc.cypher.doIt('CREATE ()', {})", None, writes=False)
    assert (count(db), count(tools.db), tools.db.expires_at) == (2, 3, None)


def test_answers_are_bounded(db):
    tools = AgentTools(db, None, LIMITS, 60)
    for statement, expected in {
        "UNWIND range(1, 3) AS x RETURN x": '{"x": 3}\n3 rows.',
        "UNWIND range(1, 1000000) AS x RETURN x": '{"x": 3}\nCut at 3 rows',
        "RETURN [x IN range(1, 900) | '茶'] AS x": "[cut]\nCut at 2000 bytes",
        "RETURN {v: [x IN range(1, 384) | x / 7.0]} AS x": '{"v": "<384 numbers>"}',
        "RETURN [0.5, 0.0 / 0.0, date('2020-01-02')] AS x": '[0.5, "NaN", "2020-01-02"]',
        "MATCH (n:Dok) RETURN n": "0 rows.\nwarning: ",
        "EXPLAIN MATCH (n:Doc) RETURN n": "Scan",
    }.items():
        answer = tools.query(statement, None, writes=False)
        assert expected in answer and len(answer.encode()) <= LIMITS.bytes_max
    many = "UNWIND range(1, 9000) AS x CALL (x) { CREATE () } IN TRANSACTIONS RETURN x"
    assert '"nodes-created": 9000' in tools.query(many, None, writes=True)
    tools.timeout = 0.05
    with pytest.raises(rayft.QueryError) as caught:
        tools.query("CALL apoc.util.sleep(9000)", None, writes=False)
    assert caught.value.code.endswith("TimedOut")


def test_search_takes_plain_words(db):
    tools = AgentTools(db, None, LIMITS, 60)
    words = 'TEA ( AND a:b " \\'
    assert tools.search(words, 10).endswith("2 rows.")
    db.query("CREATE FULLTEXT INDEX FOR (n:Doc) ON EACH [n.text]")
    db.query("CREATE FULLTEXT INDEX FOR ()-[r:LIKE]-() ON EACH [r.why]")
    hits = [json.loads(line)["hit"] for line in tools.search(words, 10).splitlines()[:-1]]
    assert sorted(hit.get("type", "") for hit in hits) == ["", "LIKE"]
    assert "Cut at 1 " in tools.search(words, 1)


def test_search_covers_what_no_index_does(db):
    db.query("CREATE FULLTEXT INDEX FOR (f:Function) ON EACH [f.doc]")
    db.query("UNWIND range(1, 50) AS x CREATE (:Function {name: 'f' + x, doc: 'Calls loads'})")
    db.query("CREATE (:Function {name: 'loads'}), (:`A ``fact` {text: 'slow'}), ({tags: ['Rare']})")
    tools = AgentTools(db, None, LIMITS, 60)
    for words, expected in {"loads": '"name": "loads"', "slow": "A `fact", "rare": "Rare"}.items():
        assert expected in tools.search(words, 2).splitlines()[0]
    assert "Calls loads" in tools.search("loads", 2)


def test_a_long_text_hides_no_later_hit(db):
    long = "茶 " * 9000 + "zebra crossing " + "x" * 9000
    wide = {f"key{number}": "a value" for number in range(500)}
    db.query(
        "CREATE ({text: $long}), (n {z: 'zebra'}), ({a: 'zebras'}) SET n += $wide",
        long=long,
        wide=wide,
    )
    answer = AgentTools(db, None, LIMITS, 60).search("zebra", 3)
    assert answer.endswith("3 rows.") and len(answer.encode()) <= LIMITS.bytes_max
    assert all(part in answer for part in ("zebra crossing", "cut from", "LeftOut", '"zebras"'))


def test_search_says_what_the_timeout_has_left_out(db, monkeypatch):
    db.query("UNWIND range(1, 9) AS x CREATE (:Large {text: 'tea'})")
    tools = AgentTools(db, None, LIMITS, 60)
    query = tools.db.query

    def slow_on_large(text, *arguments, **options):
        if "Large" in text:
            return query("CALL apoc.util.sleep(9000)", timeout=0.01)
        return query(text, *arguments, **options)

    monkeypatch.setattr(type(tools.db), "query", staticmethod(slow_on_large))
    *hits, note = tools.search("tea", 3).splitlines()
    assert hits[-1] == "2 rows." and note.startswith("Not searched") and "(:Large)" in note


def test_a_missing_database_is_no_dropped_branch(db):
    db.query("CREATE DATABASE notes")
    tools = AgentTools(db.use("notes"), "agent", LIMITS, 60)
    with pytest.raises(rayft.QueryError, match="'none'"):
        tools.answer(lambda: db.use("none").query("RETURN 1"))
    db.query("DROP BRANCH agent FROM notes")
    db.query("DROP DATABASE notes")
    with pytest.raises(rayft.QueryError, match="'notes'"):
        tools.answer(tools.schema)


@pytest.mark.slow
def test_a_new_database_is_announced(tmp_path):
    mcp = pytest.importorskip("mcp")
    (entry,) = (one.code for one in examples("guides/local-tools.md", {}) if one.kind == "client")
    entry = entry.replace("/path/to/bin", str(Path(sys.executable).parent))
    entry = entry.replace("/path/to", str(tmp_path))
    server = mcp.StdioServerParameters(**json.loads(entry)["mcpServers"]["rayft"])

    async def session():
        async with mcp.Client(server) as client:
            assert f"{tmp_path}/graph held no database" in await call(client, "search", words="a")
            assert "WARNING" not in await call(client, "search", words="a")
            assert "NEW, EMPTY" in await call(client, "schema")
        async with mcp.Client(server) as client:
            assert "EMPTY" in await call(client, "write", query="CREATE ()")
        async with mcp.Client(server) as client:
            assert "WARNING" not in await call(client, "schema")

    try:
        asyncio.run(session())
    finally:
        stop([str(tmp_path / "graph")])


def test_search_finds_a_part_of_an_identifier(db):
    db.query("CREATE (:Symbol {name: 'JSONDecodeError'}), (:Symbol {name: 'raw_decode_all'})")
    db.query(
        "CREATE FULLTEXT INDEX FOR (n:Symbol) ON EACH [n.name] "
        "OPTIONS {indexConfig: {`fulltext.analyzer`: 'code'}}"
    )
    tools = AgentTools(db, None, LIMITS, 60)
    assert "JSONDecodeError" in tools.search("DecodeError", 1)
    assert "raw_decode_all" in tools.search("OR NOT RAW_DECODE TO AND", 1)


def test_mistakes_are_reported_at_the_start(db, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    for arguments, words in {
        "./missing": "holds no database",
        "graph --write --branch agent": "not both",
        "graph --branch=": "name",
        "graph --branch neo4j@": "name",
        "graph -d none": "does not exist",
    }.items():
        assert command(arguments.split()) != 0 and words in capsys.readouterr().err
    monkeypatch.setitem(sys.modules, "rayft.cli.mcp.server", None)
    assert command(["graph"]) == 1 and "pip install 'mcp" in capsys.readouterr().err
