"""The checker of the workload ``replicas`` accepts what is promised, and nothing else."""

from typing import Any

import pytest

from tests.support.checkers.history import Operation, Outcome
from tests.system.nemesis.replicas import Replicas


def done(action: str, value: Any, result: Any, second: float) -> Operation:
    invoked = int(second * 1e9)
    return Operation(1, action, value, result, invoked, invoked + 1_000, Outcome.OK)


HISTORY = [
    done("write", (7, "old"), None, 1),
    done("write", (7, "new"), None, 10),
    *(done(action, 7, "new", 20) for action in ("read", "replica-read", "own-read")),
    *(done(action, 7, ("new", 1.0), 20) for action in ("stale-read", "cached-read")),
]


@pytest.mark.parametrize(
    ("action", "result", "second", "is_valid"),
    [
        ("stale-read", ("old", 1.0), 10.9, True),
        ("stale-read", ("old", 1.0), 11.1, False),
        ("stale-read", ("new", 1.0), 9.9, False),
        ("cached-read", ("old", 0.3), 10.2, True),
        ("cached-read", ("old", 0.3), 10.4, False),
        ("replica-read", "old", 10.1, False),
        ("own-read", "old", 10.1, False),
    ],
)
def test_an_old_value(action: str, result: Any, second: float, is_valid: bool) -> None:
    assert Replicas().check([*HISTORY, done(action, 7, result, second)]).valid is is_valid


def test_a_run_without_one_kind_of_read_proves_nothing() -> None:
    assert Replicas().check(HISTORY[:-1]).valid is None
