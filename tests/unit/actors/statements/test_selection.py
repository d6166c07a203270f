"""YIELD, WHERE and RETURN behind what a gateway answers."""

from __future__ import annotations

import pytest

from rayft.actors.statements.selection import select, split_selection

SERVERS = (["id", "role"], [[1, "leader"], [2, "follower"], [3, "follower"]])


@pytest.mark.parametrize(
    ("query", "shown", "clauses"),
    [
        ("SHOW SERVERS", "SHOW SERVERS", ""),
        ("SHOW SERVERS YIELD id", "SHOW SERVERS ", "YIELD id"),
        ("show raft info where is_leader", "show raft info ", "where is_leader"),
        ("SHOW TRANSACTION OUTCOME 'a YIELD b'", "SHOW TRANSACTION OUTCOME 'a YIELD b'", ""),
        ("SHOW TRANSACTION OUTCOME $yield", "SHOW TRANSACTION OUTCOME $yield", ""),
        ("SHOW TRANSACTION OUTCOME $x YIELD *", "SHOW TRANSACTION OUTCOME $x ", "YIELD *"),
        ("YIELD LEADERSHIP", "YIELD LEADERSHIP", ""),
        ("MATCH (n) RETURN n", "MATCH (n) RETURN n", ""),
    ],
)
def test_where_the_clauses_begin(query: str, shown: str, clauses: str) -> None:
    statement, rest = split_selection(query.encode())
    assert statement.decode() == shown
    assert rest[len(shown) :] == clauses
    assert not rest or len(rest) == len(query), "an error's caret must stand where it should"


@pytest.mark.parametrize(
    ("clauses", "rows"),
    [
        ("YIELD *", SERVERS[1]),
        ("YIELD id ORDER BY id DESC LIMIT 1", [[3]]),
        ("WHERE role = $role", [[1, "leader"]]),
        ("YIELD id AS i, role WHERE role <> $role RETURN sum(i)", [[5]]),
    ],
)
def test_what_they_leave(clauses: str, rows: list[list[object]]) -> None:
    assert select(f"SHOW SERVERS {clauses}", SERVERS, {"role": "leader"})[1] == rows
