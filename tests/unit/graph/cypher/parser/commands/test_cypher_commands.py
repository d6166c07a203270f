"""The grammar of commands: what each asks for, and that no error quotes a password."""

import traceback

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from rayft.graph.cypher.parser.commands.grammar import _FORMS, opening
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.syntax import Mode, Parameter, Variable
from rayft.graph.cypher.syntax import commands as c
from rayft.graph.engine import Engine
from rayft.graph.errors import CypherError, CypherSyntaxError

P = Parameter("p")
X = c.UserSettings("x")


def step(*ids: object, terminates: bool = False) -> tuple[c.TransactionStep]:
    return (c.TransactionStep(terminates, ids, None),)


ACTIONS: list[tuple[str, c.Action]] = [
    ("CREATE USER ada SET PASSWORD 'x'", c.CreateUser("ada", X)),
    ("create user `a b` set password 'it\\'s' ;", c.CreateUser("a b", c.UserSettings("it's"))),
    ("CREATE USER $n SET PASSWORD $p", c.CreateUser(Parameter("n"), c.UserSettings(P))),
    (
        "CREATE USER ada IF NOT EXISTS SET PLAINTEXT PASSWORD 'x' CHANGE NOT REQUIRED "
        "SET STATUS SUSPENDED",
        c.CreateUser("ada", c.UserSettings("x", False, False, True), if_not_exists=True),
    ),
    (
        "CREATE OR REPLACE USER ada SET ENCRYPTED PASSWORD 'x' SET PASSWORD CHANGE NOT REQUIRED",
        c.CreateUser("ada", c.UserSettings("x", True, False), replaces=True),
    ),
    ("CREATE USER ada SET AUTH 'native' {SET PASSWORD 'x'}", c.CreateUser("ada", X)),
    ("CREATE USER ada IDENTIFIED BY 'x'", c.CreateUser("ada", c.UserSettings("x", False, False))),
    (
        "ALTER USER ada SET PASSWORD $change",
        c.AlterUser("ada", c.UserSettings(Parameter("change"))),
    ),
    (
        "ALTER USER ada IF EXISTS SET PASSWORD CHANGE REQUIRED SET STATUS ACTIVE",
        c.AlterUser("ada", c.UserSettings(None, False, True, False), True),
    ),
    ("SET PASSWORD FOR ada TO 'x'", c.AlterUser("ada", X)),
    ("SET PASSWORD FOR ada TO 'a//b\\'/*' // c", c.AlterUser("ada", c.UserSettings("a//b'/*"))),
    ("ALTER CURRENT USER SET PASSWORD FROM 'x' TO 'y'", c.ChangeOwnPassword("x", "y")),
    ("SET PASSWORD TO 'y' REPLACE 'x'", c.ChangeOwnPassword("x", "y")),
    ("RENAME USER ada TO kay", c.RenameUser("ada", "kay")),
    ("DROP USER `a//b`", c.DropUser("a//b")),
    ("DROP USER ada IF EXISTS", c.DropUser("ada", True)),
    ("GRANT ROLE editor TO ada", c.GrantRoles(("editor",), ("ada",))),
    ("GRANT ROLES a, b TO c, d", c.GrantRoles(("a", "b"), ("c", "d"))),
    ("REVOKE ROLE editor FROM ada", c.RevokeRoles(("editor",), ("ada",))),
    ("SHOW USERS", c.ShowUsers()),
    ("SHOW USERS WITH AUTH WHERE user = 'a'", c.ShowUsers(True)),
    ("SHOW USERS AS \\u0043OMMANDS", c.ShowUserCommands()),
    ("SHOW CURRENT USER YIELD user", c.ShowCurrentUser()),
    ("SHOW CURRENT ROLE", c.ShowOwnRoles()),
    ("SHOW ROLES", c.ShowRoles()),
    ("SHOW POPULATED ROLES WITH USERS AS COMMANDS", c.ShowRoles(True, True, True)),
    ("SHOW PRIVILEGES", c.ShowPrivileges()),
    ("SHOW ROLE editor PRIVILEGES", c.ShowPrivileges(roles=("editor",))),
    ("SHOW USER PRIVILEGES", c.ShowOwnPrivileges()),
    ("SHOW USER ada, `privileges` PRIVILEGES", c.ShowPrivileges(("ada", "privileges"))),
    ("SHOW SERVERS", c.ShowServers()),
    ("\\u0053HOW SERV\\u0045RS", c.ShowServers()),
    ("YIELD LEADERSHIP", c.TransferTo(0)),
    ("show raft info where is_leader", c.ShowRaftInfo()),
    ("SHOW STORAGE INFO ON CURRENT DATABASE", c.ShowStorageInfo()),
    ("SHOW VERSION", c.ShowVersion()),
    (" begin; ", c.TransactionControl("BEGIN")),
    ("Rollback // now", c.TransactionControl("ROLLBACK")),
    ("SHOW TRANSACTION OUTCOME 'a YIELD b'", c.ShowOutcome("a YIELD b")),
    ("SHOW TRANSACTION OUTCOME $yield SINCE $p YIELD *", c.ShowOutcome(Parameter("yield"), P)),
    ("SHOW TRANSACTIONS", c.ShowTransactions(step())),
    ("SHOW TRANSACTION ['a', \"b\"]", c.ShowTransactions(step("a", "b"))),
    (
        "TERMINATE TRANSACTIONS $p, null, neo4j-transaction-1f2e-4, 7",
        c.TerminateTransactions(
            step(P, None, Variable("neo4j-transaction-1f2e-4"), Variable("7"), terminates=True)
        ),
    ),
    ("SHOW DATABASES YIELD name", c.ShowDatabases()),
    ("SHOW DEFAULT DATABASE;", c.ShowDatabases(("neo4j",))),
    ("SHOW DATABASE `Neo4j` YIELD *", c.ShowDatabases(("Neo4j",))),
    ("SHOW DATABASES a-1.b, 'c', $p WHERE writer", c.ShowDatabases(("a-1.b", "c", P))),
    (
        "ALTER DATABASE $p SET OPTION `txLogEnrichment` 'x'",
        c.AlterDatabase(P, options=(("txLogEnrichment", "x"),)),
    ),
    (
        "ALTER DATABASE a IF EXISTS REMOVE OPTION txLogEnrichment WAIT 5 SECONDS",
        c.AlterDatabase("a", True, options=(("txLogEnrichment", None),)),
    ),
    (
        "ALTER DATABASE a SET DEFAULT LANGUAGE CYPHER 25 NOWAIT",
        c.AlterDatabase("a", language=25),
    ),
    (
        "ALTER DATABASE a SET ACCESS READ ONLY SET TOPOLOGY 3 PRIMARIES SET OPTION b 5000000000",
        c.AlterDatabase("a", read_only=True, options=(("b", 5_000_000_000),)),
    ),
    ("CREATE DATABASE my-db.1 IF NOT EXISTS", c.CreateDatabase("my-db.1", if_not_exists=True)),
    ("create or replace database $p options $p wait", c.CreateDatabase(P, True, options=P)),
    (
        "CREATE DATABASE `a` SET DEFAULT LANGUAGE CYPHER 25 TOPOLOGY 1 PRIMARY $p SECONDARIES "
        "OPTIONS {b: 'x', c: true, d: $p}",
        c.CreateDatabase("a", language=25, options=(("b", "x"), ("c", True), ("d", P))),
    ),
    ("START DATABASE a WAIT", c.StartDatabase("a")),
    ("SUSPEND DATABASE a", c.StopDatabase("a")),
    ("DROP DATABASE a IF EXISTS CASCADE ALIASES DESTROY DATA", c.DropDatabase("a", True, True)),
    ("DROP DATABASE a FORCE", c.DropDatabase("a")),
    ("RENAME DATABASE a TO $p", c.RenameDatabase("a", P)),
    ("CREATE OR REPLACE ALIAS a FOR DATABASE b", c.CreateAlias("a", "b", replaces=True)),
    ("ALTER ALIAS a IF EXISTS SET DATABASE TARGET $p", c.AlterAlias("a", P, True)),
    ("DROP ALIAS a FOR DATABASE", c.DropAlias("a")),
    ("SHOW ALIAS a FOR DATABASE YIELD name", c.ShowAliases("a")),
    ("SHOW HOME DATABASE", c.ShowDatabases(("",))),
    ("backup database", c.BackupDatabase()),
    ("BACKUP LOG", c.BackupLog()),
    ("RESTORE DATABASE BEGIN", c.RestoreDatabase("BEGIN")),
    ("RESTORE DATABASE PART", c.RestorePart()),
    ("STORAGE MODE IN_MEMORY_TRANSACTIONAL", c.NoEffect()),
    ("USE DATABASE sales-eu", c.UseDatabase("sales-eu")),
    ("SHOW CURRENT DATABASE", c.ShowCurrentDatabase()),
    ("SET NEXT TRANSACTION ISOLATION LEVEL READ COMMITTED", c.NoEffect()),
]
# What may stand before a command, and the version of Cypher that it names.
PREFIXES = [
    ("", ""),
    ("// é 😀\r\n/* a\n* b */ ", ""),
    ("CYPHER 25 ", "25"),
    ("/**/cypher/**/5 runtime = slotted\n", "5"),
    ("CYPHER planner=cost CYPHER 25 ", "25"),
    ("; ", ""),
    ("USE neo4j ", ""),
    ("CYPHER 5 USE `memgraph` ", "5"),
]


@pytest.mark.parametrize(("text", "action"), ACTIONS)
def test_what_a_command_asks_for(text: str, action: c.Action) -> None:
    for prefix, version in PREFIXES:
        if "USE" not in text[:3] or "USE" not in prefix:
            command, start = parse(prefix + text), opening(prefix + text)
            assert (command.action, command.version) == (action, version)
            assert (start.command, start.version) == (command.name, version)


def test_opening_knows_every_form() -> None:
    for words, form in _FORMS.items():
        assert opening(" /**/ ".join(words).lower()).command == (" ".join(words) if form else "")


@pytest.mark.parametrize(
    "text",
    [
        "MATCH (n:USER) RETURN n",
        "CREATE (user:User)",
        "CREATE user = (a)-[:R]->(b)",
        "CREATE database = (a)",
        "SHOW USER DEFINED FUNCTIONS",
        "SHOW INDEXES",
        "USE neo4j RETURN 1",
        "RETURN 'ADD SERVER 4'",
        "/*" + "*/ /*" * 5_000 + " CREATE USER */ RETURN 1",
        "//" + " " * 20_000 + "DROP USER a\nRETURN 1",
    ],
    ids=lambda text: text[:30],
)
def test_what_is_no_command(text: str) -> None:
    assert not isinstance(parse(text), c.Command)
    assert not opening(text).command


@pytest.mark.parametrize("what", ["DATABASES YIELD name", "TRANSACTIONS 'a' + $b YIELD name"])
def test_before_other_clauses_a_show_command_is_a_clause(what: str) -> None:
    assert not isinstance(parse(f"SHOW {what} MATCH (n) RETURN n"), c.Command)


def test_plans_and_selections() -> None:
    command = parse("PROFILE CYPHER 25 SHOW SERVERS YIELD id AS i WHERE i > 1 RETURN count(*)")
    assert (command.mode, command.selection.yields) == (Mode.PROFILE, (("id", "i"),))
    steps = parse("SHOW TRANSACTIONS YIELD a TERMINATE TRANSACTION a YIELD message").action.steps
    assert [(each.terminates, each.ids) for each in steps] == [
        (False, ()),
        (True, (Variable("a"),)),
    ]


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("EXPLAIN REMOVE SERVER 2", "only SHOW and TERMINATE have plans"),
        ("SHOW TRANSACTIONS TERMINATE TRANSACTIONS 'a'", "needs YIELD"),
        ("TERMINATE TRANSACTIONS 'a' YIELD message MATCH (n)", "the end of the command"),
        ("SHOW SERVERS YIELD id RETURN COUNT { MATCH (n) }", "cannot read the graph"),
        ("SHOW USERS WHERE", "Unexpected end of input"),
        (
            "SHOW TRANSACTION OUTCOME 5",
            r"(?s)column 26.*Write it as: SHOW TRANSACTION OUTCOME 'id'",
        ),
        ("ALTER DATABASE neo4j SET DEFAULT LANGUAGE CYPHER 7", r"CYPHER 5 \| 25"),
        ("ALTER DATABASE neo4j SET ACCESS NONE", "SET ACCESS READ ONLY"),
        ("CREATE OR REPLACE DATABASE a IF NOT EXISTS", "are mutually exclusive"),
        ("DROP DATABASE a DUMP DATA", "rayft backup"),
        ("RESTORE DATABASE", "rayft restore FILE"),
        ("BACKUP LOG; RETURN 1", "one at a time"),
        ("STORAGE MODE FAST", "Write: STORAGE MODE IN_MEMORY_TRANSACTIONAL"),
        ("CREATE OR REPLACE COMPOSITE DATABASE a", "Composite databases are not supported"),
    ],
)
def test_what_is_wrong_is_explained(text: str, said: str) -> None:
    with pytest.raises(CypherSyntaxError, match=said):
        parse(text)


@pytest.mark.parametrize(
    "text",
    [
        "CREATE USER ada SET PASSWORD 'hunter2' AND MORE",
        "CREATE USER ada SET PASSWORD 'hunter2'; RETURN 1",
        "CREATE USER ada SET PASSWRD 'hunter2'",
        "CREATE USER ada SET PASSWORD 'hunter2",
        "CREATE USER ada SET PASSWORD 'hunter2\\u12'",
        "CREATE USER ada SET PASSWORD hunter2",
        "CREATE USER ada SET AUTH 'hunter2' {}",
        "\\u0043REATE USER ada SET PASSWORD hunter2",
        "EXPLAIN CREATE USER ada SET PASSWORD 'hunter2'",
        "CYPHER 7 CREATE USER ada SET PASSWORD 'hunter2'",
        "USE movies CREATE USER ada SET PASSWORD 'hunter2'",
        "USE a.b ALTER USER ada SET PASSWORD 'hunter2'",
        "ALTER USER ada SET STATUS 'hunter2'",
        "ALTER USER ada",
        "CREATE USER ada",
        "CREATE USER ada SET STATUS ACTIVE",
        "SHOW USERS hunter2",
        "CREATE ALIAS a FOR DATABASE b AT 'neo4j://c' USER d PASSWORD 'hunter2",
    ],
)
def test_a_mistake_is_reported_without_quoting(text: str) -> None:
    assert opening(text).secret
    with pytest.raises(CypherSyntaxError) as caught:
        parse(text)
    assert "hunter2" not in "".join(traceback.format_exception(caught.value))


def test_a_password_is_in_no_repr_and_no_cache_of_the_engine() -> None:
    text = "SET PASSWORD TO 'hunter2' REPLACE 'hunter1'"
    assert "hunter" not in repr((parse(text), parse("ALTER USER a SET PASSWORD 'hunter2'")))
    engine = Engine()
    with pytest.raises(CypherError, match="SET PASSWORD is answered by a server") as caught:
        engine.prepare(text)
    assert "hunter" not in caught.value.message
    assert not engine._texts and not engine._shapes


@settings(max_examples=300, deadline=None)
@given(st.sampled_from([text for text, _ in ACTIONS]), st.sampled_from(PREFIXES), st.data())
def test_opening_finds_whatever_the_parser_takes_for_a_command(
    text: str, prefix: tuple[str, str], data: st.DataObject
) -> None:
    """Otherwise a gateway would send the text, and its password, to a server."""
    text = prefix[0] + text
    at = data.draw(st.integers(0, len(text)))
    noisy = text[:at] + data.draw(st.text(" \n;.=`'/*\\$5aé", max_size=3)) + text[at:]
    try:
        statement = parse(noisy)
    except CypherSyntaxError:
        return
    if isinstance(statement, c.Command):
        assert opening(noisy).command == statement.name
