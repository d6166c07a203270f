"""Lists the modules of earlier releases that this one lacks. ``setup.py`` builds without them.

``python -m tests.project.removed_modules`` writes the list anew, from the repository's history.
"""

import re
import subprocess
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
FILE = ROOT / "rayft/removed_modules.txt"
_HEADING = "# Written by: python -m tests.project.removed_modules\n"


def removed_modules() -> str:
    """The text of the list. A package that is gone as a whole takes one line."""
    table = (ROOT / "docs/reference/old-data.md").read_text()
    removed = set()
    for commit in re.findall(r"^\| [\d.]+ \| ([0-9a-f]{7,}) \|", table, re.MULTILINE):
        listing = ["git", "ls-tree", "-r", "--name-only", commit]
        listing += ["actors", "bolt", "graph", "rayft"]
        for name in subprocess.check_output(listing, cwd=ROOT, text=True).splitlines():
            if name.endswith(".py") and not (ROOT / name).exists():
                packages = reversed(Path(name).parents[:-1])
                gone = (f"{one}/" for one in packages if not (ROOT / one / "__init__.py").exists())
                removed.add(next(gone, name))
    return _HEADING + "".join(f"{name}\n" for name in sorted(removed))


if __name__ == "__main__":
    FILE.write_text(removed_modules())
