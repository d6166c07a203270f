"""The linter's rule of one assignment a line."""

import pytest

from tests.project.assignments import changed_lines, packed_assignments


@pytest.mark.parametrize(
    ("source", "is_refused"),
    [
        ("a, b = x, y", True),
        ("self.a, b = (\n    x,\n    y,\n)", True),
        ("a, b = b, a + b", True),
        ("a, b = b, a", False),
        ("a[i], a[j] = a[j], a[i]", False),
        ("a, b = pair", False),
        ("a, b = x, *rest", False),
        ("pair = x, y", False),
    ],
)
def test_which_assignments_are_refused(source, is_refused):
    assert bool(list(packed_assignments(source))) == is_refused


def test_only_added_and_changed_lines_count():
    diff = "--- a/x.py\n+++ b/y.py\n@@ -1 +1 @@\n-a\n+b\n@@ -5,2 +4,0 @@\n@@ -9,0 +8,2 @@ def f():"
    assert changed_lines(diff) == {"y.py": {1, 8, 9}}
