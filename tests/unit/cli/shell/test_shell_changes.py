"""The shell's table of a branch's changes."""

import json

import pytest

import rayft
from rayft.cli.command_client import Failed
from rayft.cli.shell import changes
from rayft.cli.shell.session import ShellSession
from rayft.graph.cypher.parser.scripts import split_script

pytestmark = pytest.mark.extended(needs="whole servers")


@pytest.fixture
def db():
    with rayft.open() as db:
        db.query(
            "CREATE (:Person {name: 'Ada', born: 1816})-[:KNOWS]->(:Person {id: 7, nick: 'Bob'}), "
            "(:Person {name: 'Cy', text: $long + 'old'})",
            long="word " * 500,
        )
        db.branch("agent", expires_in=None)
        yield db


def run(db, script, form="plain"):
    lines = []
    shell = ShellSession(db, lines.append, form, chatty=False)
    try:
        for statement in split_script([script]):
            shell.run(statement)
    finally:
        shell.close()
    return lines


def test_the_table_names_all_changes_and_the_statement_merges_only_them(db):
    branch = db.open_branch("agent")
    branch.query("MATCH (a {name: 'Ada'})-[r]->() SET a.born = 1815, a:Poet DELETE r")
    branch.query("MATCH (c {name: 'Cy'}) SET c.text = replace(c.text, 'old', 'new')")
    branch.query("CREATE (:Fact {name: $name})", name="a\x1b[2K\u202eb")
    branch.query("CREATE CONSTRAINT one FOR (p:Person) REQUIRE p.name IS UNIQUE")
    db.query("CREATE ()")
    lines = run(db, ":changes agent")
    text = "\n".join(" ".join(line.split()) for line in lines)
    for part in [
        "| changed | :Person :Poet | Ada | :Poet added |\n| | | | born: 1816 → 1815 |",
        "| deleted | [:KNOWS] | Ada → Bob | |",
        "| one | Person(name) |",
        'new"',
        "Changed: 2 nodes. Deleted: 1 relationship.",
        "The branch lacks 1 later change of neo4j.",
    ]:
        assert part in text, text
    assert all(line.isprintable() and len(line) <= 120 for line in lines)
    merge = lines[-1].partition(": ")[2]
    branch.query("CREATE (:Unseen)")
    with pytest.raises(Failed, match="othing was"):
        run(db, merge)
    branch.query("MATCH (n:Unseen) DELETE n")
    run(db, merge)
    assert run(db, ":use neo4j@agent\n:changes") == ["This branch has changed nothing."]


def test_a_deletion_shows_beside_many_new_nodes(db, monkeypatch, capsys):
    monkeypatch.setattr(changes, "LISTED_MAX", 2)
    branch = db.open_branch("agent")
    branch.query("UNWIND range(1, 9) AS x CREATE ()")
    branch.query("MATCH ()-[r]->() DELETE r")
    rows = json.loads("".join(run(db, ":changes neo4j@agent", "json")))
    assert sorted(row["change"] for row in rows) == ["created", "created", "deleted"]
    assert "Listed: 3 of 10." in capsys.readouterr().err


def test_long_words_leave_the_table_a_table_and_a_node_its_old_name(db):
    db.open_branch("agent").query("MATCH (a {name: 'Ada'}) SET a.name = $url", url="x" * 300)
    db.open_branch("agent").query("CREATE (:Document {url: $url})", url="y" * 300)
    lines = run(db, ":changes agent")
    assert " ".join(lines[5].split()).startswith("| changed | :Person | Ada | name:")
    assert "".join(lines[2:-1]).count("x") == 300 and max(map(len, lines)) <= 120


@pytest.mark.slow
@pytest.mark.parametrize("stored", ["$vector", "vector($vector, 384, FLOAT32)"])
def test_replaced_vectors_are_counted_first_and_shortened(db, stored):
    if stored != "$vector":
        pytest.importorskip("neo4j.vector")
    write = f"CYPHER 25 MATCH (c:Chunk) SET c.embedding = {stored}"
    db.query("UNWIND range(1, 500) AS id CREATE (:Chunk {id: id})")
    db.query(write, vector=[0.5] * 384)
    db.branch("anew").query(write, vector=[0.5] * 100 + [0.125] * 284)
    lines = run(db, ":changes anew")
    assert lines[:2] == ["Changed: 500 nodes.", "Changed properties: embedding (500)."]
    assert "[…, 0.5, 0.5, 0.5, …] (384 numbers) → […, 0.125," in " ".join(lines[5].split())
    assert sum(map(len, lines)) < 100_000 and lines[-2].startswith("Listed: ")


def test_mistakes(db):
    for command, words in {":changes": "Name a branch", ":changes agnet": "agnet"}.items():
        with pytest.raises(Failed, match=words):
            run(db, command)
