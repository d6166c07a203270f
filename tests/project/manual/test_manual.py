"""The manual, and all other text of the project, refers only to what exists.

That covers links between pages, and the names of files in pages, docstrings, comments and messages.
"""

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
FOLDERS = ("actors", "benchmarks", "bolt", "docs", "examples", "graph", "rayft", "tests")
TEXTS = (".py", ".md", ".yaml", ".toml", ".service", ".js", "Makefile", "Dockerfile")
# Names of files that users, other projects or the last release have.
NOT_OURS = {"actors.py", "bolt.py", "graph.py"}


@cache
def files() -> list[str]:
    """The project's files, as paths from its root."""
    paths = [*ROOT.glob("*"), *(path for folder in FOLDERS for path in (ROOT / folder).rglob("*"))]
    skipped = {"__pycache__", "node_modules"}
    relative = (path.relative_to(ROOT) for path in paths if path.is_file())
    return sorted(path.as_posix() for path in relative if not skipped & set(path.parts))


def pages() -> list[str]:
    return [name for name in files() if name.endswith(".md")]


def headings(page: Path) -> set[str]:
    """The anchors that a link may name in a page, as GitHub derives them from the headings."""
    found = re.findall(r"^#+ (.+)$", page.read_text("utf-8"), re.MULTILINE)
    return {re.sub(r"[^\w\- ]", "", text.lower()).replace(" ", "-") for text in found}


def links(page: Path) -> Iterator[tuple[Path, str]]:
    """The file and the anchor of each link to the project in a page."""
    pattern = r"\]\((?!https?:)([^)#\s]*)(?:#([^)]*))?\)"
    for file, anchor in re.findall(pattern, page.read_text("utf-8")):
        yield (page.parent / file).resolve() if file else page, anchor


@pytest.mark.parametrize("name", pages())
def test_links_lead_somewhere(name: str) -> None:
    for target, anchor in links(ROOT / name):
        assert target.exists(), f"{name} links to {target}"
        assert not anchor or anchor in headings(target), f"{name} links to {target}#{anchor}"


def test_the_index_has_every_page() -> None:
    indexes = [ROOT / name for name in pages() if re.fullmatch(r"docs/(.*/)?README\.md", name)]
    listed = {target for index in indexes for target, _ in links(index)}
    manual = [name for name in pages() if name.startswith("docs/") and name != "docs/README.md"]
    assert [name for name in manual if (ROOT / name).resolve() not in listed] == []


def named_files(name: str, text: str) -> set[str]:
    """The names of Python files and pages in a file's text.

    Pages and source code set such a name in backquotes. Tests write programs of their own under
    many names, so only those in double backquotes count there. A page's name counts anywhere.
    """
    text = "\n".join(line for line in text.splitlines() if ".py" in line or ".md" in line)
    quote = "``" if name.endswith(".py") else "`"
    in_quotes = re.findall(rf"{quote}([\w./-]+\.py)(?:::?\w+)?{quote}", text)
    in_folders = re.findall(rf"(?<![\w./-])(?:{'|'.join(FOLDERS)})/[\w./-]+\.(?:py|md)\b", text)
    capitals = re.findall(r"(?<![\w./-])(?:\w+/)*[A-Z]{4,}\.md\b", text)
    return {*in_quotes, *capitals, *([] if name.startswith("tests/") else in_folders)} | {
        page for page in in_folders if page.endswith(".md")
    }


def test_named_files_exist() -> None:
    """A text may leave out the folders that a file is in."""
    endings = {path.split("/", depth)[-1] for path in files() for depth in range(8)}
    missing = {
        (name, named)
        for name in files()
        if name.endswith(TEXTS) and name != "tests/project/manual/test_manual.py"
        for named in named_files(name, (ROOT / name).read_text("utf-8"))
        if named.lstrip("./") not in endings and named not in NOT_OURS
    }
    assert not missing, "\n".join(f"{name} names {named}" for name, named in sorted(missing))


def test_names_of_files_are_found() -> None:
    text = "See ``gone.py``, actors/lost.py, docs/old.md and NOTES.md."
    assert named_files("a.py", text) == {"gone.py", "actors/lost.py", "docs/old.md", "NOTES.md"}
    assert named_files("a.md", "`client/gone.py`") == {"client/gone.py"}
