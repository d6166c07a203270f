"""The page that lists all functions and procedures, as a running database shows them."""

import re
from collections import defaultdict
from collections.abc import Iterator

import rayft

INTRODUCTION = """\
# Functions and procedures

This page lists what `SHOW FUNCTIONS` and `SHOW PROCEDURES` show in a new database.
[Expressions and types](expressions.md) and [Procedures and libraries](procedures.md) explain them,
and you can add [your own](user-functions.md).
"""
# A library with fewer entries gets no heading of its own.
LIBRARY_ENTRIES_MIN = 10


def _entry(signature: str, description: str, mode: str = "READ") -> str:
    text = re.sub(r"([\\`*_\[\]])", r"\\\1", description).replace("<", "&lt;").rstrip(".")
    return f"* `{signature}`<br>{text}." + (" It writes." if mode == "WRITE" else "")


def _sections(kind: str, rows: list[dict]) -> Iterator[str]:
    by_library, sections = defaultdict(list), defaultdict(list)
    for row in rows:
        by_library[row["name"].rpartition(".")[0].partition(".")[0]].append(row)
    for library, members in by_library.items():
        for row in members:
            if not library:
                title = f"{row['category']} {kind}"
            elif len(members) >= LIBRARY_ENTRIES_MIN:
                title = f"{kind.capitalize()} of {library}"
            else:
                title = f"{kind.capitalize()} of other libraries"
            entry = _entry(row["signature"], row["description"], row.get("mode", "READ"))
            sections[bool(library), title.endswith("libraries"), title].append(entry)
    for (*_, title), entries in sorted(sections.items()):
        yield f"## {title}\n\n" + "\n".join(sorted(entries, key=str.lower)) + "\n"


def functions_page() -> str:
    parts = [INTRODUCTION]
    with rayft.open() as db:
        for kind in ("functions", "procedures"):
            parts += _sections(kind, db.query(f"SHOW {kind} YIELD *").data())
    return "\n".join(parts)
