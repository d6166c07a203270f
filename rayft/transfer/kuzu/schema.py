"""Parses the scripts of a Kuzu export, to find its tables and their data files.

``schema.cypher`` declares the tables. Kuzu and the first versions of Ladybug name their files in
``copy.cypher``; later ones have fixed names, such as ``nodes_Person.parquet``. A file has the
declared columns in order. In a file of relationships, the keys of both end nodes come first.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final

from rayft.transfer.entities import FileProblem
from rayft.transfer.text_files import TextFile, open_bytes

SCHEMA_FILE: Final = "schema.cypher"
# The files without rows of their own: the scripts, and Ladybug's second form of the relationships.
DERIVED_FILE: Final = re.compile(r"(schema|copy|index|macro)\.cypher|(indices|indptr)_.*\.parquet")
END_COLUMNS: Final = ("_src", "_dst")  # Kuzu reserves these names, so no property has them

_NAME: Final = r"(`[^`]*`|[^\s(),`]+)"
_IS_EXPORT: Final = re.compile(rb"^CREATE NODE TABLE ", re.MULTILINE)
_TABLE: Final = re.compile(
    rf"CREATE (NODE|REL) TABLE (?:GROUP )?{_NAME} ?\((.*?)\)(?: WITH \(storage.*)?", re.DOTALL
)
_COPY: Final = re.compile(rf'COPY {_NAME} ?(\(.*\))? ?FROM "([^"]+)"(.*)', re.DOTALL)
_OPTION: Final = re.compile(r"(\w+) ?= ?(?:'(\\?.|[^']*)'|(true|false))", re.IGNORECASE)
_MEMBER: Final = re.compile(rf"{_NAME} (.+?)(?: DEFAULT .*)?", re.DOTALL)
_ENDS: Final = re.compile(rf"FROM {_NAME} TO {_NAME}")
_KEY: Final = re.compile(rf"PRIMARY KEY ?\({_NAME}\)")
_MULTIPLICITY: Final = re.compile(r"(ONE|MANY)_(ONE|MANY)")
_MARKS: Final = re.compile(r"""`[^`]*`|'(?:[^'\\]|\\.)*'|"[^"]*"|[(),;]""", re.DOTALL)
_NOT_IMPORTED: Final = {
    "CREATE MACRO": "macros",
    "CREATE SEQUENCE": "sequences, so SERIAL columns do not number new rows",
    " DEFAULT ": "default values for new rows",
    "_INDEX(": "indexes other than those of primary keys",
    " INDEX ": "indexes other than those of primary keys",
}


@dataclass(frozen=True, slots=True)
class DeclaredTable:
    """The declaration of one exported file: a node table, or relationships between two of them."""

    name: str
    types: dict[str, str]  # the types of the columns, in their order
    key: str = ""
    ends: tuple[DeclaredTable, ...] = ()
    path: Path = Path()
    options: dict[str, str] = field(default_factory=dict)  # the options of COPY, in lower case


def is_export(folder: Path) -> bool:
    """Whether a folder has the schema of a Kuzu database."""
    if not (folder / SCHEMA_FILE).is_file():
        return False
    with open_bytes(folder / SCHEMA_FILE) as file:
        return _IS_EXPORT.search(file.read(65_536)) is not None


def read_export(folder: Path) -> tuple[list[DeclaredTable], list[str]]:
    """Parse a Kuzu export.

    Returns its tables, and notes about what will not be imported. Raises ``FileProblem``.
    """
    schema, copy, index = (_text(folder / f"{name}.cypher") for name in ("schema", "copy", "index"))
    copies = [found for text in parts(copy, ";") if (found := _COPY.fullmatch(text))]
    nodes: dict[str, DeclaredTable] = {}
    tables: list[DeclaredTable] = []
    for text in parts(schema, ";"):
        if not text.startswith(("CREATE NODE TABLE", "CREATE REL TABLE")):
            continue
        try:
            tables += [_located(one, folder, copies) for one in _declared(text, nodes)]
        except KeyError, ValueError:
            raise FileProblem(
                f"{folder / SCHEMA_FILE}: this statement is not in the format of EXPORT DATABASE: "
                f"{text[:200]}"
            ) from None
        nodes |= {table.name: table for table in tables[-1:] if table.key}
    others = dict.fromkeys(what for sign, what in _NOT_IMPORTED.items() if sign in schema + index)
    return tables, [f"{folder}: its {what} were not imported" for what in others]


def parts(text: str, separator: str = ",") -> list[str]:
    """Split text at each ``separator`` that is outside quotes and parentheses."""
    found = []
    start = 0
    depth = 0
    for mark in _MARKS.finditer(text):
        depth += (mark[0] == "(") - (mark[0] == ")")
        if mark[0] == separator and not depth:
            found.append(text[start : mark.start()])
            start = mark.end()
    return [part.strip() for part in (*found, text[start:]) if part.strip()]


def members(texts: list[str]) -> dict[str, str]:
    """Parse declarations such as ``born DATE`` into {name: type}. Raises ``ValueError``."""
    found = [member for member in map(_MEMBER.fullmatch, texts) if member]
    if len(found) < len(texts):
        raise ValueError("a column or field has no type")
    return {member[1].strip("`"): member[2] for member in found}


def _text(path: Path) -> str:
    if not path.exists():
        return ""
    with TextFile(path).open() as file:
        return file.read()


def _declared(text: str, nodes: dict[str, DeclaredTable]) -> Iterator[DeclaredTable]:
    table = _TABLE.fullmatch(text)
    if table is None:
        raise ValueError("it does not define a table")
    name = table[2].strip("`")
    body = parts(table[3])
    rules = (_ENDS, _KEY, _MULTIPLICITY)
    types = members([part for part in body if not any(rule.fullmatch(part) for rule in rules)])
    if table[1] == "NODE":
        (key,) = (found[1].strip("`") for found in map(_KEY.fullmatch, body) if found)
        if key not in types:
            raise ValueError("its primary key is not one of its columns")
        yield DeclaredTable(name, types, key)
    for pair in filter(None, map(_ENDS.fullmatch, body)):
        ends = tuple(nodes[end.strip("`")] for end in pair.groups())
        keys = {column: end.types[end.key] for column, end in zip(END_COLUMNS, ends, strict=True)}
        yield DeclaredTable(name, keys | types, ends=ends)


def _located(table: DeclaredTable, folder: Path, copies: list[re.Match[str]]) -> DeclaredTable:
    """Set the table's file path and COPY options.

    The file is looked for in ``folder``, whichever directory the COPY statement names.
    """
    ends = [end.name for end in table.ends]
    found = replace(table, path=folder / f"{'rels' if ends else 'nodes'}_{table.name}.parquet")
    for copy in copies:
        options = {name.lower(): text or flag for name, text, flag in _OPTION.findall(copy[4])}
        has_ends = [options.get("from"), options.get("to")] in (ends, [None, None])
        if copy[1].strip("`") in (table.name, "_".join((table.name, *ends))) and has_ends:
            path = folder / re.split(r"[/\\]", copy[3])[-1]
            found = replace(table, path=path, options=options)
            if table.key and not copy[2] and "SERIAL" in table.types.values():
                raise FileProblem(
                    f"{path} lacks its SERIAL column, which the first versions of Kuzu left out. "
                    "Import the folder into a later Kuzu, and export it from there"
                )
    if found.path.parent != folder or not found.path.is_file():
        raise FileProblem(
            f"{folder} has no file with the rows of the table {table.name}. Import the whole "
            "folder that EXPORT DATABASE has written, without SCHEMA_ONLY"
        )
    return found
