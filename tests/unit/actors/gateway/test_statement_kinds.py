"""What kind of statement a client's text is."""

from __future__ import annotations

import pytest

from rayft.actors.gateway.commands import statements
from rayft.actors.gateway.commands.statements import Kind, kind_of
from rayft.actors.statements.change_statements import parse_change_statement
from rayft.graph.errors import GraphError


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        ("MATCH (n) RETURN n", Kind.GRAPH),
        ("SHOW INDEXES", Kind.GRAPH),
        ("BEGINNING", Kind.GRAPH),
        ("CREATE (:User)", Kind.GRAPH),
        (" begin; ", Kind.TRANSACTION_KEYWORD),
        ("ROLLBACK", Kind.TRANSACTION_KEYWORD),
        ("CALL dbms.routing.getRoutingTable($context)", Kind.ROUTING),
        ("RESTORE DATABASE BEGIN", Kind.RESTORE),
        ("backup database", Kind.BACKUP),
        ("BACKUP LOG", Kind.LOG),
        ("CREATE USER ada SET PASSWORD 'a secret'", Kind.USERS),
        ("SHOW SERVERS", Kind.CLUSTER),
        ("SHOW TRANSACTIONS", Kind.CLUSTER),
        ("STORAGE MODE", Kind.CLUSTER),
    ],
)
def test_kinds(text: str, kind: Kind) -> None:
    assert [kind_of(text), kind_of(text)] == [kind, kind]


@pytest.mark.parametrize("begin", ["BACKUP DATABASE", "BACKUP LOG"])
def test_many_blanks_are_looked_at_once(begin: str) -> None:
    """Else this would take hours, in which the gateway would do nothing else."""
    assert kind_of(f"{begin}{' ' * 1_000_000}x") is Kind.GRAPH


def test_many_names_are_looked_at_once() -> None:
    with pytest.raises(GraphError, match="txLogEnrichment"):
        parse_change_statement(f"CALL rayft.follow.apply({'$a  ' * 100}x", {}, 1)


def test_what_is_remembered_is_bounded_and_has_no_password(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(statements, "QUERIES_MAX", 10)
    kind_of("ALTER USER ada SET PASSWORD 'a secret'")
    kind_of("RETURN '" + "x" * statements.QUERY_BYTES_MAX + "'")
    for number in range(25):
        kind_of(f"RETURN {number}")
    assert len(statements._queries) <= 10
    assert all(text.startswith("RETURN ") and len(text) < 20 for text in statements._queries)
