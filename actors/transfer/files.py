"""Which files an import has, and which source reads each of them."""

from __future__ import annotations

import glob
import hashlib
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Final

from rayft.actors.transfer.entities import FileProblem, Notes
from rayft.actors.transfer.graphml import GraphMLSource
from rayft.actors.transfer.json_lines import JsonLinesSource
from rayft.actors.transfer.tables.csv_source import CsvSource, Mapping
from rayft.actors.transfer.tables.csv_writer import HEADER_END, SCHEMA_FILE
from rayft.actors.transfer.tables.parquet_files import ParquetSource

__all__ = ["Files", "find_files", "name_of"]

_TABLES: Final = (".csv", ".tsv", ".txt")
_JSON: Final = (".jsonl", ".ndjson", ".json")
SCRIPTS: Final = (".cypher", ".cypherl", ".cql")
PARQUET: Final = ".parquet"
GRAPHML: Final = ".graphml"
_ALL: Final = (*_TABLES, *_JSON, *SCRIPTS, PARQUET, GRAPHML)
_DIGEST_BYTES: Final = 1 << 20


class Files:
    """Sources of nodes and relationships, and scripts."""

    def __init__(self) -> None:
        self.sources: list[CsvSource | JsonLinesSource | ParquetSource | GraphMLSource] = []
        self.scripts: list[Path] = []
        self.paths: list[Path] = []

    @property
    def lines(self) -> int:
        """Of all sources, for the progress."""
        return sum(source.lines for source in self.sources)


def find_files(
    paths: Iterable[Path],
    nodes: Iterable[str],
    relationships: Iterable[str],
    mapping: Mapping,
    notes: Notes,
) -> Files:
    """Open all files that a command names.

    Args:
        paths: files of any form, and folders of them.
        nodes: ``Label1:Label2=header.csv,data.csv``, as ``neo4j-admin`` takes them.
        relationships: ``TYPE=header.csv,data.csv``.

    Raises:
        FileProblem: one of them cannot be read, or its form is unknown.
    """
    files = Files()
    for kind, given in (("nodes", nodes), ("relationships", relationships)):
        for text in given:
            names, group = _group(text)
            files.paths += group
            labels = names.split(":") if kind == "nodes" else [names]
            labels = [label for label in labels if label]
            if _form(group[-1]) == PARQUET:
                for path in group:
                    files.sources.append(ParquetSource(path, mapping, names=labels, kind=kind))
            else:
                files.sources.append(CsvSource(group, mapping, notes, names=labels, kind=kind))
    for path in paths:
        for group in _groups_in(path):
            files.paths += group
            form = _form(group[-1])
            if form in SCRIPTS:
                files.scripts += group
            elif form == PARQUET:
                files.sources.append(ParquetSource(group[0], mapping))
            elif form == GRAPHML:
                files.sources.append(GraphMLSource(group[0]))
            elif form in _JSON:
                files.sources.append(JsonLinesSource(group[0], mapping.encoding))
            elif form in _TABLES:
                files.sources.append(CsvSource(group, mapping, notes))
            else:
                raise FileProblem(
                    f"{group[0]}: files that end in {form or 'nothing'} are not known; known are "
                    f"{' '.join(_ALL)}, also packed as .gz"
                )
    return files


def _form(path: Path) -> str:
    return Path(path.name.removesuffix(".gz")).suffix.lower()


def _group(text: str) -> tuple[str, list[Path]]:
    """Names before the equals sign, and files; a name of a file may have * in it."""
    names, _, rest = text.rpartition("=")
    paths: list[Path] = []
    for name in rest.strip("\"'").split(","):
        found = sorted(glob.glob(name)) if set(name) & set("*?[") else [name]
        if not found:
            raise FileProblem(f"there are no files {name}")
        paths += map(Path, found)
    return names, paths


def _groups_in(path: Path) -> list[list[Path]]:
    """A file, or those of a folder; a header of its own is the first of its group."""
    if not path.is_dir():
        return [[path]]
    groups: list[list[Path]] = []
    for file in sorted(path.iterdir()):
        if file.name.endswith(HEADER_END) or _form(file) not in _ALL:
            continue
        header = file.with_name(file.name.removesuffix(".gz").removesuffix(".csv") + HEADER_END)
        groups.append([header, file] if header.exists() else [file])
    if not groups:
        raise FileProblem(f"{path} has no files that can be imported")
    return sorted(groups, key=lambda group: group[0].name == SCHEMA_FILE)


def name_of(paths: Sequence[Path], flags: str) -> str:
    """The same for the same contents and flags, and else another: an import is known by it."""
    digest = hashlib.sha256(flags.encode())
    for path in paths:
        with path.open("rb") as file:
            size = file.seek(0, 2)
            digest.update(f"{path.name} {size} ".encode())
            for place in (0, max(size - _DIGEST_BYTES, 0)):
                file.seek(place)
                digest.update(file.read(_DIGEST_BYTES))
    return digest.hexdigest()[:24]
