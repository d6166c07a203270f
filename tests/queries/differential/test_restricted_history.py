"""A few histories of ``restricted_history.py``; ``make restricted`` tries as many as you like."""

from collections import Counter

import pytest

from tests.queries.differential.restricted_history import check_history

pytestmark = pytest.mark.extended(needs="generated cases")


def test_a_view_equals_a_copy_on_both_sides_of_each_decision() -> None:
    kinds = sum(map(check_history, range(3)), Counter[str]())
    sides = ["pending", "applied at once", "visibility kept", "visibility changed"]
    for shortcut in ("counted", "matrix", "flat"):
        sides += [f"{shortcut} offered", f"{shortcut} withheld"]
    assert all(map(kinds.get, sides)), kinds
