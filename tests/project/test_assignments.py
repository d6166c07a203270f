"""The linter's rule of one assignment a line."""

import subprocess

import pytest

from tests.project.assignments import changed_lines, packed_assignments, refusals


@pytest.mark.parametrize(
    ("source", "is_refused"),
    [
        ("a, b = x, y", True),
        ("self.a, b = (\n    x,\n    y,\n)", True),
        ("a, b = b, a + b", True),
        ("a, b = [x, y]", True),
        ("pair = a, b = x, y", True),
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


def test_new_lines_and_untracked_files_are_refused_and_old_lines_stay(tmp_path):
    (tmp_path / "old.py").write_text("a, b = 1, 2\n")
    identity = "-c user.name=Ada -c user.email=ada@example.com -c commit.gpgSign=false"
    for command in ("init", "add .", f"{identity} commit --message=old"):
        subprocess.run(["git", *command.split()], cwd=tmp_path, capture_output=True, check=True)
    (tmp_path / "old.py").write_text("a, b = 1, 2\na, b = b, a\nc, d = 3, 4\n")
    (tmp_path / "new.py").write_text("e, f = 5, 6\n")
    places = [message.partition(": ")[0] for message in refusals(tmp_path, "HEAD")]
    assert places == ["old.py:3", "new.py:1"]
