"""Each row of the table of commands is what a client meets: right, transaction and access mode."""

from collections.abc import Iterator
from typing import Any

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import Neo4jError

from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.actors.database.auth.permissions import Allowed
from rayft.actors.database.auth.roles import BUILT_IN
from rayft.actors.database.gateway.commands.execution import FUNCTIONS
from rayft.actors.database.gateway.commands.procedures import PROCEDURES
from rayft.actors.database.statements.classification import ProcedureCalls, classify, rules_of
from rayft.actors.database.statements.rules import (
    PROCEDURE_RULES,
    RULES,
    ExecutedBy,
    InTransaction,
    OpenTo,
    StatementRule,
)
from rayft.bolt import status as codes
from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.syntax import commands
from rayft.graph.cypher.syntax.privileges import PrivilegeAction

# None of these changes the cluster when it is allowed, unless it is in CHANGE_THE_CLUSTER.
CHANGE_THE_CLUSTER = [
    "ADD SERVER 2 AT '127.0.0.1:1'",
    "REPLACE SERVER 1 BY 2 AT '127.0.0.1:1'",
    "RESTART SERVER 1",
    "CALL rayft.follow.begin('a', false)",
]
EXAMPLES = [
    *CHANGE_THE_CLUSTER,
    "SHOW SERVERS",
    "REMOVE SERVER 9",
    "PROMOTE SERVER 9",
    "DEMOTE SERVER 9",
    "SET SERVER 1 TO LEADER",
    "SHOW GROUPS",
    "CREATE GROUP ON SERVERS 9",
    "DROP GROUP 9 IF EXISTS",
    "ENABLE GROUP 9",
    "ALTER DATABASE missing SET GROUP 9",
    "DRYRUN REALLOCATE DATABASES",
    "SHOW MOVES",
    "SHOW RAFT INFO",
    "SHOW STORAGE INFO",
    "SHOW VERSION",
    "CREATE USER admin IF NOT EXISTS SET PASSWORD 'x'",
    "ALTER USER ada IF EXISTS SET STATUS ACTIVE",
    "RENAME USER ada IF EXISTS TO kay",
    "DROP USER ada IF EXISTS",
    "GRANT ROLE admin TO admin",
    "REVOKE ROLE reader FROM admin",
    "ALTER CURRENT USER SET PASSWORD FROM 'wrong' TO 'x'",
    "CREATE ROLE reader IF NOT EXISTS",
    "RENAME ROLE other IF EXISTS TO another",
    "DROP ROLE other IF EXISTS",
    "GRANT ACCESS ON DATABASE * TO reader",
    "SHOW USERS",
    "SHOW USERS AS COMMANDS",
    "SET ROLE FOR admin TO admin",
    "SHOW ROLE FOR admin",
    "SHOW PRIVILEGES FOR reader",
    "SHOW ROLES",
    "SHOW PRIVILEGES",
    "SHOW CURRENT USER",
    "SHOW CURRENT ROLE",
    "SHOW USER PRIVILEGES",
    "SHOW TRANSACTION OUTCOME 'a'",
    "SHOW TRANSACTIONS",
    "TERMINATE TRANSACTION 'a'",
    "SHOW QUERY STATISTICS",
    "RESET QUERY STATISTICS",
    "USE DATABASE memgraph",
    "SHOW CURRENT DATABASE",
    "SHOW DATABASES",
    "ALTER DATABASE neo4j REMOVE OPTION txLogEnrichment",
    "ALTER DATABASE neo4j SET DEFAULT LANGUAGE CYPHER 5",
    "CREATE DATABASE neo4j IF NOT EXISTS",
    "START DATABASE neo4j",
    "STOP DATABASE missing",
    "DROP DATABASE missing IF EXISTS",
    "RENAME DATABASE missing TO other",
    "CREATE ALIAS memgraph IF NOT EXISTS FOR DATABASE neo4j",
    "ALTER ALIAS missing IF EXISTS SET DATABASE TARGET neo4j",
    "DROP ALIAS missing IF EXISTS FOR DATABASE",
    "SHOW ALIASES FOR DATABASES",
    "CREATE BRANCH trial IF NOT EXISTS",
    "RESET BRANCH missing",
    "DROP BRANCH missing IF EXISTS",
    "MERGE BRANCH missing",
    "SHOW BRANCH CONFLICTS missing",
    "UPDATE BRANCH missing",
    "SHOW BRANCH STATUS missing",
    "SHOW BRANCHES",
    "SHOW PAST",
    "ERASE PAST OF neo4j",
    "REVERT DATABASE neo4j BETWEEN 1 AND 2",
    "SHOW REVERT CONFLICTS neo4j BETWEEN 1 AND 2",
    "RESET DATABASE neo4j TO 'rayft:v1:1'",
    "BACKUP DATABASE",
    "BACKUP LOG",
    "RESTORE DATABASE CANCEL",
    "RESTORE DATABASE PART",
    "FREE MEMORY",
    "ERASE DELETED DATA",
    "CREATE SNAPSHOT",
    "CALL dbms.routing.getRoutingTable($map)",
    "CALL dbms.cluster.routing.getRoutingTable({})",
    "CALL dbms.showCurrentUser()",
    "CALL dbms.listConnections()",
    "CALL rayft.cluster.events()",
    "CALL rayft.cluster.jobs()",
    "CALL rayft.cluster.forgetJob('missing')",
    "CALL rayft.handle.report('')",
    "CALL gds.listProgress()",
    "CALL dbms.killConnection('bolt-0')",
    "CALL dbms.killConnections([])",
    "CALL tx.getMetaData()",
    "CALL tx.setMetaData($map)",
    "CALL rayft.follow.apply('', $list)",
    "CALL rayft.follow.end()",
    "CALL rayft.changes.wait('', 0)",
    "CALL rayft.import.privileges()",
    "CALL rayft.cluster.replicas()",
    "CALL rayft.handle.commits($wanted, 0)",
    "CALL rayft.handle.access()",
    "CALL rayft.handle.clients()",
    "CALL rayft.handle.servers()",
    "CALL rayft.handle.register('f', $bytes)",
    "CALL rayft.handle.restoreFunction('f', $bytes, false, false)",
    # A call has its rule wherever it stands.
    "CALL tx.setMetaData({}) CALL rayft.handle.access() YIELD secret RETURN secret",
    "CALL tx.setMetaData({}) CALL rayft.follow.end() RETURN 1",
]
PARAMETERS = {"map": {}, "list": [], "bytes": b"", "wanted": b"x"}
USERS = {
    **{name: Allowed(role.privileges) for name, role in BUILT_IN.items()},
    "nobody": Allowed(()),
}
AS_PRIVILEGES = {
    Right.READ: PrivilegeAction.ACCESS,
    Right.WRITE: PrivilegeAction.WRITE,
    Right.ADMINISTER: PrivilegeAction.ALL_DBMS,
}


def rule_of(text: str) -> StatementRule:
    return rules_of(classify(text))[-1]


def test_every_command_has_a_rule_a_function_and_an_example() -> None:
    actions = {
        kind
        for kind in vars(commands).values()
        if isinstance(kind, type) and issubclass(kind, commands.Action)
    }
    assert set(RULES) == actions - {commands.Action, commands.BranchAction, commands.RangeAction}
    of_session = {kind for kind, rule in RULES.items() if rule.executor is ExecutedBy.SESSION}
    assert set(FUNCTIONS) == set(RULES) - of_session | {ProcedureCalls}
    assert set(PROCEDURES) == set(PROCEDURE_RULES)
    shown = [classify(text).action for text in [*EXAMPLES, "BEGIN"]]
    assert set(map(type, shown)) == {*RULES, ProcedureCalls}
    calls = [call for each in shown if isinstance(each, ProcedureCalls) for call in each.calls]
    assert {call.name.lower() for call in calls} == set(PROCEDURE_RULES)


@pytest.fixture(scope="module")
def drivers() -> Iterator[dict[str, neo4j.Driver]]:
    first = ("admin", passwords.hash_password("secret"))
    with BoltCluster(1, AuthenticationSettings(enabled=True, administrator=first)) as cluster:
        found = {name: cluster.driver(auth=(name, "secret")) for name in USERS}
        ask = found["admin"].execute_query
        for name in USERS.keys() - {"admin"}:
            ask(f"CREATE USER {name} SET PASSWORD 'secret' CHANGE NOT REQUIRED")
            if name in BUILT_IN:
                ask(f"GRANT ROLE {name} TO {name}")
        yield found
        for driver in found.values():
            driver.close()


def code_of(runner: Any, text: str) -> str:
    """The code with which a session or a transaction fails to run a statement; empty for none."""
    try:
        runner.run(text, PARAMETERS).consume()
    except Neo4jError as error:
        assert "UnknownError" not in error.code and "SyntaxError" not in error.code, error
        return error.code
    return ""


@pytest.mark.parametrize("text", EXAMPLES)
def test_who_may_run_it(drivers: dict[str, neo4j.Driver], text: str) -> None:
    need = rule_of(text).need
    for name, rights in USERS.items():
        allowed = need is OpenTo.USER or rights.allows(AS_PRIVILEGES.get(need, need))
        if not (allowed and text in CHANGE_THE_CLUSTER):
            with drivers[name].session() as session:
                assert (code_of(session, text) != codes.FORBIDDEN) == allowed, name


@pytest.mark.parametrize("text", EXAMPLES)
def test_where_it_may_run(drivers: dict[str, neo4j.Driver], text: str) -> None:
    rule = rule_of(text)
    with drivers["admin"].session(default_access_mode=neo4j.READ_ACCESS) as session:
        assert code_of(session, text).endswith("AccessMode") != rule.read_mode
    for before in ("SHOW VERSION", "RETURN 1"):
        with drivers["admin"].session() as session, session.begin_transaction() as transaction:
            transaction.run(before).consume()
            refused = code_of(transaction, text) == codes.FORBIDDEN_IN_TRANSACTION
            transaction.close()
        waits_alone = rule.transaction is InTransaction.DEFERRED and before == "SHOW VERSION"
        assert refused != (rule.transaction is InTransaction.RUNS or waits_alone)


def test_begin_commit_and_rollback_in_the_wrong_place(drivers: dict[str, neo4j.Driver]) -> None:
    with drivers["admin"].session() as session:
        assert code_of(session, "COMMIT") == codes.TRANSACTION_NOT_FOUND
        assert code_of(session, "Rollback // now") == codes.TRANSACTION_NOT_FOUND
        assert [code_of(session, "BEGIN"), code_of(session, "BEGIN")] == ["", codes.REQUEST_INVALID]
        with session.begin_transaction() as transaction:
            assert code_of(transaction, "COMMIT") == codes.FORBIDDEN_IN_TRANSACTION
            transaction.close()
