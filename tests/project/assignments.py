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
_SEQUENCES = (ast.Tuple, ast.List)


def packed_assignments(source):
    """Yield the range of lines of each assignment that could be several."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Assign) and any(_is_packed(to, node.value) for to in node.targets):
            yield range(node.lineno, node.end_lineno + 1)


def _is_packed(target, value):
    if not (isinstance(target, _SEQUENCES) and isinstance(value, _SEQUENCES)):
        return False
    is_unpacking = any(isinstance(each, ast.Starred) for each in (*target.elts, *value.elts))
    return not is_unpacking and not _is_swap(target.elts, value.elts)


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


def refusals(root, commit):
    """A message for each such assignment that is newer than the commit, also in untracked files."""

    def git(*arguments):
        command = ["git", "-c", "core.quotePath=false", *arguments, "--", "*.py"]
        return subprocess.run(command, cwd=root, capture_output=True, text=True, check=True).stdout

    options = ["--unified=0", "--find-renames", "--diff-filter=d", "--dst-prefix=b/"]
    changed = changed_lines(git("diff", "--no-color", "--no-ext-diff", *options, commit))
    untracked = git("ls-files", "--others", "--exclude-standard").splitlines()
    return [
        f"{path}:{lines.start}: write one assignment a line"
        for path in (*changed, *untracked)
        for lines in packed_assignments((root / path).read_text("utf-8"))
        if path in untracked or not changed[path].isdisjoint(lines)
    ]


def main():
    if not has_commit(LAST_RELEASE):
        return f"The history lacks the last release, {LAST_RELEASE}: run git fetch --unshallow."
    return "\n".join(refusals(ROOT, LAST_RELEASE)) or 0


if __name__ == "__main__":
    sys.exit(main())
