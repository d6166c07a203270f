"""The check of short-lived databases finds each thing that it looks for."""

from typing import Any

import pytest

from tests.support.checkers.history import Operation, Outcome
from tests.system.nemesis.databases import check_tenants

REPLACE = ("a", "change", "CREATE OR REPLACE DATABASE $name", None)
ADDED = ("a", "add", 1, ("x", "x"))


def findings(*steps: tuple[str, str, Any, Any]) -> str:
    """What is found in operations that follow one another: (database, action, value, result)."""
    histories: dict[str, list[Operation]] = {"a": [], "b": []}
    for number, (name, *done) in enumerate(steps):
        histories[name].append(Operation(1, *done, 2 * number, 2 * number + 1, Outcome.OK))
    return "\n".join(check_tenants(histories).findings)


def test_a_replaced_database_begins_empty() -> None:
    assert not findings(ADDED, REPLACE)
    assert not findings(
        ADDED, ("a", "read", None, ("x", (1,))), REPLACE, ("a", "read", None, ("y", ()))
    )


@pytest.mark.parametrize(
    ("steps", "expected"),
    [
        ([("a", "add", 1, ("x", "y"))], "saw two databases"),
        ([ADDED, ("b", "read", None, ("y", (1,)))], "1 is in [('a', 'x'), ('b', 'y')]"),
        ([ADDED, REPLACE, ("a", "read", None, ("y", (1,)))], "1 is in [('a', 'x'), ('a', 'y')]"),
        ([ADDED, ("b", "add", 2, ("x",))], "x is in"),
        ([ADDED, REPLACE, ("a", "read", None, ("x", (1,)))], "after it was dropped or replaced"),
        ([ADDED, ("a", "read", None, ("x", ()))], "lost"),
    ],
)
def test_what_is_found(steps: list[Any], expected: str) -> None:
    assert expected in findings(*steps)
