"""Backups, dumps, copies, moves and the standby carry a closed graph type and rules by value."""

from itertools import islice

import pytest
from neo4j.exceptions import ConstraintError, Neo4jError

from rayft.backup.standby import cluster as standby_cluster
from rayft.backup.standby.take_over import take_over
from rayft.cli.backup_commands import backup, restore
from rayft.cli.transfer.export_command import export
from rayft.cli.transfer.import_command import import_files
from tests.servers.life.site import ADMINISTRATOR, PASSWORD
from tests.unit.backup import test_tools_on_groups as groups

pytestmark = pytest.mark.extended(needs="whole servers")
logins, other = groups.logins, groups.other

SHOW = "SHOW CURRENT GRAPH TYPE YIELD specification, closed"
DECLARE = """ALTER CURRENT GRAPH TYPE SET {
  (:Doc => :Item {text :: STRING IS KEY, owner :: STRING!}), (:Doc)-[:CITES =>]->(:Doc)
}"""
DOCUMENTS = """CREATE (:Doc:Item {text: 'own', owner: 'bob'})
  -[:CITES]->(:Doc:Item {text: 'other', owner: 'eve'}), (:Doc:Item {text: 'draft', owner: 'bob'})"""
USER = [groups.NEW_USER, "CREATE ROLE staff", "GRANT ROLE staff TO bob"]
RULES = [
    "GRANT ACCESS ON DATABASE wiki TO staff",
    "GRANT MATCH {*} ON GRAPH wiki FOR (n:Doc) WHERE n.owner = username() TO staff",
    "DENY TRAVERSE ON GRAPH wiki FOR (n:Doc) WHERE n.text IN ['draft'] TO staff",
]


def fill(site):
    for text in (DECLARE, DOCUMENTS):
        site.run(text, "wiki")
    for text in (*USER, *RULES):
        site.run(text)


@pytest.fixture
def site():
    with groups.Groups(1) as site:
        site.run("CREATE DATABASE wiki OPTIONS {closedSchema: true}")
        fill(site)
        yield site


def check_enforced(site, declared):
    assert site.run(SHOW, "wiki") == declared
    assert site.run("SHOW DATABASE wiki YIELD options")[0][0]["closedSchema"]
    for write, words in [
        ("MATCH (d:Doc) REMOVE d:Item", "label `Item`"),
        ("MATCH (d:Doc) CREATE (d)-[:CITES]->(:Item)", "target node"),
        ("MATCH (d:Doc) SET d.txet = 1", "Did you mean `text`"),
    ]:
        with pytest.raises(ConstraintError, match=words):
            site.run(write, "wiki")
    assert sorted(site.read("wiki")) == ["draft", "other", "own"]
    assert site.read("wiki", "bob") == ["own"]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("name", ["folder/", "file"])
def test_a_backup(site, other, tmp_path, name):
    assert backup([f"{tmp_path}/{name}", site.flag, "--users"]) == 0
    assert restore([f"{tmp_path}/{name}", other.flag, "--users"]) == 0
    check_enforced(other, site.run(SHOW, "wiki"))


@pytest.mark.sampled(1)
@pytest.mark.parametrize("way", ["dump", "export", "copy"])
def test_statements(site, other, tmp_path, monkeypatch, way):
    script = tmp_path / "wiki.cypher"
    source = [str(script)]
    if way == "dump":
        script.write_text("\n".join(text for (text,) in site.run("DUMP DATABASE", "wiki")))
    elif way == "export":
        assert export([*source, site.flag, "--database=wiki"]) == 0
    else:
        monkeypatch.setenv("RAYFT_SOURCE_PASSWORD", PASSWORD)
        source = [f"bolt://{site.address()}", "--source-database=wiki"]
        source.append(f"--source-username={ADMINISTRATOR}")
    rules = [text for (text,) in site.run("SHOW ROLE staff PRIVILEGES AS COMMANDS")]
    for text in ("CREATE DATABASE wiki", *USER, *rules):
        other.run(text)
    assert import_files([*source, other.flag, "--database=wiki"]) == 0
    check_enforced(other, site.run(SHOW, "wiki"))


def test_a_move(site):
    declared = site.run(SHOW, "wiki")
    site.move("wiki", site.add_group())
    check_enforced(site, declared)
    site.run("ALTER DATABASE wiki REMOVE OPTION closedSchema")
    site.write("wiki", "without a label")
    assert site.run("SHOW DATABASE wiki YIELD options")[0][0] == {}
    site.run("CREATE DATABASE wiki IF NOT EXISTS OPTIONS {closedSchema: true}")
    with pytest.raises(Neo4jError, match="must have a label"):
        site.run("ALTER DATABASE wiki SET OPTION closedSchema true")


def test_a_standby(site, other, monkeypatch):
    for name in ("POLL_SECONDS", "AGAIN_SECONDS"):
        monkeypatch.setattr(standby_cluster, name, 0.01)
    command = standby_cluster.StandbyCluster(site.handle_of(), site.address(), other.handle_of())
    rounds = command.run(replace=False, report=print)
    next(rounds)
    site.run("CREATE BRANCH trial FROM wiki")
    site.run(DECLARE.replace("owner ::", "size :: INT, owner ::"), "wiki@trial")
    site.run("MATCH (d:Doc) SET d.size = 1", "wiki@trial")
    site.run("MERGE BRANCH `wiki@trial`")
    declared = site.run(SHOW, "wiki")
    assert "size" in declared[0][0]
    assert any(other.run(SHOW, "wiki") == declared for _ in islice(rounds, 100))
    take_over(other.handle_of(), "")
    check_enforced(other, declared)


def test_rights_and_what_an_error_reveals(site):
    site.run("GRANT WRITE ON GRAPH wiki TO staff")
    site.run("GRANT NAME MANAGEMENT ON DATABASE wiki TO staff")
    unlabel = "MATCH (d:Doc) SET d = {} REMOVE d:Doc"  # which a hidden relationship forbids
    with site.driver_of("bob").session(database="wiki") as session:
        opening = "ALTER DATABASE wiki SET OPTION closedSchema false"
        for text in (SHOW, DECLARE, opening, "CALL db.schema.graphType()"):
            with pytest.raises(Neo4jError, match="Forbidden"):
                session.run(text).consume()
        for text, hidden in ((unlabel, "CITES"), ("MATCH (d) SET d.onwer = 1", "owner")):
            with pytest.raises(ConstraintError) as at_once:
                session.run(text).consume()
            with pytest.raises(ConstraintError) as at_commit, session.begin_transaction() as open:
                open.run(text).consume()
            assert hidden not in at_once.value.message + at_commit.value.message
