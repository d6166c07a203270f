"""Refuses ``a, b = x, y`` in the lines that have changed since the last release.

    python -m tests.project.assignments

Each assignment gets a line of its own. A swap may stay, because it cannot be divided.
"""

import ast
import re
import subprocess
import sys

from tests.queries.regression.versions import LAST_RELEASE, ROOT, has_commit

_HUNK = re.compile(r"@@ \S+ \+(\d+)(?:,(\d+))? @@")


def packed_assignments(source):
    """Yield the range of lines of each assignment that could be several."""
    for node in ast.walk(ast.parse(source)):
        match node:
            case ast.Assign([ast.Tuple(targets)], ast.Tuple(values)):
                is_unpacking = any(isinstance(each, ast.Starred) for each in (*targets, *values))
                if not is_unpacking and not _is_swap(targets, values):
                    yield range(node.lineno, node.end_lineno + 1)


def _is_swap(targets, values):
    """Whether the targets only exchange their values."""
    return sorted(map(ast.unparse, targets)) == sorted(map(ast.unparse, values))


def changed_lines(diff):
    """The numbers of the added and changed lines of each file, from a diff without context."""
    changed = {}
    for line in diff.splitlines():
        if line.startswith("+++ b/"):
            numbers = changed.setdefault(line.removeprefix("+++ b/"), set())
        elif hunk := _HUNK.match(line):
            first = int(hunk[1])
            numbers.update(range(first, first + int(hunk[2] or 1)))
    return changed


def main():
    if not has_commit(LAST_RELEASE):
        return f"The history lacks the last release, {LAST_RELEASE}: run git fetch --unshallow."
    options = ["--unified=0", "--find-renames", "--diff-filter=d", "--dst-prefix=b/"]
    command = ["git", "diff", "--no-color", "--no-ext-diff", *options, LAST_RELEASE, "--", "*.py"]
    diff = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True).stdout
    found = [
        f"{path}:{lines.start}: write one assignment a line"
        for path, numbers in changed_lines(diff).items()
        for lines in packed_assignments((ROOT / path).read_text())
        if not numbers.isdisjoint(lines)
    ]
    return "\n".join(found) or 0


if __name__ == "__main__":
    sys.exit(main())
