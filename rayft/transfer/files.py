"""Collects the files of an import, and chooses a reader for each.

The first bytes of a file determine its format. Its name only decides between text formats.
"""

import glob
import hashlib
import re
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from pathlib import Path
from typing import Final

from rayft.actors.base.stray_files import is_stray, own_paths
from rayft.client.job_handle import JobHandle
from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.graphml import GraphMLSource
from rayft.transfer.json_lines import JsonLinesSource, is_graph_file
from rayft.transfer.kuzu.schema import DERIVED_FILE, DeclaredTable, is_export, read_export
from rayft.transfer.kuzu.tables import KuzuTable
from rayft.transfer.mapping import remembered
from rayft.transfer.mapping.options import (
    NODES,
    RELATIONSHIPS,
    MappingOptions,
    NamedTable,
    column_among,
    for_one_table,
)
from rayft.transfer.mapping.recorded_table import RecordedTable
from rayft.transfer.mapping.reshaping import reshaped
from rayft.transfer.mapping.sheet_series import is_series, with_joined_sheets
from rayft.transfer.questions import Choice, OpenQuestions, Question
from rayft.transfer.sources.address import SourceAddress, is_address
from rayft.transfer.sources.catalog import Relation
from rayft.transfer.sources.external import ExternalSources
from rayft.transfer.sources.spool_file import SpoolFile
from rayft.transfer.sources.sql_tables import TableRequest, means_table
from rayft.transfer.tables.arrow_tables import ParquetTable, parts_in
from rayft.transfer.tables.csv_columns import parse_header
from rayft.transfer.tables.csv_tables import CsvTable
from rayft.transfer.tables.csv_writer import HEADER_END, SCHEMA_FILE
from rayft.transfer.tables.json_tables import json_tables
from rayft.transfer.tables.lake_folders import lake_format, refuse_lake_files
from rayft.transfer.tables.other_files import is_no_data
from rayft.transfer.tables.part_names import is_numbered, is_part, partition_of, table_name
from rayft.transfer.tables.sqlite_tables import sqlite_tables
from rayft.transfer.tables.table import Table
from rayft.transfer.tables.workbook_tables import workbook_tables
from rayft.transfer.text_files import TextFile, UnclearText, open_bytes

_FORMATS: Final = {
    **dict.fromkeys((".csv", ".tsv", ".txt"), "CSV"),
    **dict.fromkeys((".jsonl", ".ndjson", ".json"), "JSON"),
    **dict.fromkeys((".cypher", ".cypherl", ".cql"), "Cypher"),
    **dict.fromkeys((".xlsx", ".xlsm", ".xlsb", ".xls", ".ods"), "workbook"),
    **dict.fromkeys((".sqlite", ".sqlite3", ".db"), "SQLite"),
    ".parquet": "Parquet",
    ".graphml": "GraphML",
}
_BEGINNINGS: Final = {
    b"PAR1": "Parquet",
    b"SQLite format 3\0": "SQLite",
    b"PK\3\4": "workbook",
    b"\xd0\xcf\x11\xe0": "workbook",
    b"<?xml": "GraphML",
    b"<graphml": "GraphML",
    b'{"': "JSON",
    b"[{": "JSON",
}
# Matches ``[NAMES=]URL``, where NAMES are labels or a type. The URL's query string may itself
# contain equals signs and commas.
_NAMED_ADDRESS: Final = re.compile(r"(?:([^=/]*)=)?([^=]*://.*)", re.DOTALL)
# Progress is a number of rows, so only a release that forms the same batches may resume an import.
_BATCHES_VERSION: Final = b"2"

Location = Path | SourceAddress
IgnoresColumn = Callable[[Relation, str], bool]


@dataclass
class Files:
    """The files of an import, sorted into tables, whole graphs and scripts."""

    tables: list[NamedTable] = field(default_factory=list)
    graphs: list[JsonLinesSource | GraphMLSource] = field(default_factory=list)
    scripts: list[Path] = field(default_factory=list)
    paths: list[Path] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    # What was not opened or mapped, as ``Table.omissions`` has it.
    omissions: dict[str, str] = field(default_factory=dict)
    unchosen: list[str] = field(default_factory=list)  # the tables that ``--table`` leaves out
    nested: bool = False  # whether the database stores maps and nested lists
    # CSV delimiters and dialects from a mapping file, keyed by file name or table name.
    layouts: dict[str, MappingOptions] = field(default_factory=dict)
    # For each SQLite file, the SQL queries to import, by table name.
    queries: dict[Path, Mapping[str, str]] = field(default_factory=dict)
    # Access to databases and URLs. If None, only plain local files are read.
    external: ExternalSources | None = None
    # Whether the mapping that is being saved again ignores a column of a SQL table.
    was_ignored: IgnoresColumn | None = None
    saved_options: MappingOptions | None = None  # those of the mapping that is being saved again
    saved_tables: Collection[str] = ()  # the tables that a mapping file names or has seen
    records: Sequence[RecordedTable] = ()  # what the database remembers about the files' source
    # The encodings, delimiters and headers from those records with which files were opened.
    recalled: list[remembered.Answer] = field(default_factory=list)
    unclear: list[UnclearText] = field(default_factory=list)  # opened with an assumed answer
    _opened: list[NamedTable] | None = None  # the tables before ``reshape``
    _exports: dict[Path, dict[Path, DeclaredTable]] = field(default_factory=dict)

    @cached_property
    def spool(self) -> SpoolFile:
        return self.external.spool if self.external else SpoolFile()

    @property
    def is_empty(self) -> bool:
        return not (self.paths or self.tables)

    @property
    def questions(self) -> list[Question]:
        """The open questions about reading the files. The tables assume their first choices."""
        if len(self.paths) == 1:
            questions = [error.question for error in self.unclear]
        else:
            questions = [for_one_table(error.question, error.path) for error in self.unclear]
        return [replace(question, text=self.shown(question.text)) for question in questions]

    def shown(self, text: str) -> str:
        """Replace the temporary paths of downloaded files in a message with their URLs."""
        return self.external.downloads.shown(text) if self.external else text

    def reshape(self, options: MappingOptions, database: JobHandle | None = None) -> None:
        """Join sheets, and apply ``--unnest`` and ``--split`` to the tables as they were opened."""
        self._opened = self._opened or self.tables
        tables = with_joined_sheets(self._opened, options, database, self.saved_tables)
        self.tables, unused = reshaped(tables, options.of_files(self.saved_options))
        for flag, text in unused:
            if text in getattr(options, flag):
                wanted = "list of objects" if flag == "unnest" else "column"
                raise FileProblem(f"{option(flag)}: no JSON file has a {wanted} {text!r}")

    def add(
        self,
        group: Sequence[Location],
        options: MappingOptions,
        kind: str = "",
        names: Sequence[str] = (),
    ) -> None:
        """Open one input: a group of files, a folder, or a database.

        ``kind`` and ``names`` (labels or a type) come from ``--nodes`` or ``--relationships``.
        """
        first, count = group[0], len(self.tables)
        if len(group) == 1 and isinstance(first, SourceAddress) and not first.has_files:
            skipped = [text.removesuffix("=skip") for text in options.kind]
            request = TableRequest(options.table, {}, skipped, partial(self._needs, options))
            self.add_database(first, request, kind, names)
            return
        paths = list(map(self.local_path, group))
        if len(paths) == 1 and not kind and paths[0].is_dir() and not lake_format(paths[0]):
            for files in self._groups_in(paths[0]):
                self._add_files(files, options)
        else:
            self._add_files([file for one in paths for file in _parts(one)], options, kind, names)
        if self.external:
            for named in self.tables[count:]:
                self.external.show_addresses(named.table)

    def _groups_in(self, folder: Path) -> list[list[Path]]:
        others: list[Path] = []
        groups = _groups_in(folder, others)
        if exported := self._export(folder):
            rest = (one[-1] for one in groups if one[-1] not in exported)
            others += (path for path in rest if not DERIVED_FILE.fullmatch(path.name))
            groups = [[path] for path in exported]
        # The shell may just have created the import's own log. A download is empty until fetched.
        is_local = self.shown(str(folder)) == str(folder)
        for path in (p for p in others if not (is_local and p.is_file() and not p.stat().st_size)):
            what = "a folder within the folder" if path.is_dir() else "no part of a known format"
            self.omissions[path.name] = f"{path} is {what}"
        if not groups:
            raise FileProblem(f"{folder} has no files that can be imported")
        return sorted(groups, key=lambda group: group[0].name == SCHEMA_FILE)

    def _needs(self, options: MappingOptions, relation: Relation, column: str) -> bool:
        """Whether a column of a SQL table must be read. An ignored one may still be a key."""

        def values(*texts: str) -> list[str]:
            pairs = (text.partition("=") for text in texts)
            return [
                value for name, _, value in pairs if column_among(relation.name, [column], name)
            ]

        ids = (name for text in options.id for name in (text, *text.split(",")))
        links = (*options.start, *options.end, *options.reference, *options.extract)
        if values(*ids, *links, *options.keep_column):
            return True
        if headers := values(*options.column)[-1:]:
            referring = (name for key in relation.foreign_keys for name in key.columns)
            is_key = column in (*relation.primary_key, *relation.referred_columns, *referring)
            return (
                is_key or parse_header(headers, relation.name, options.reading)[0].role != "IGNORE"
            )
        return not (self.was_ignored and self.was_ignored(relation, column))

    def add_database(
        self,
        address: SourceAddress,
        request: TableRequest,
        kind: str = "",
        names: Sequence[str] = (),
    ) -> None:
        """Copy tables from one snapshot of a database."""
        assert self.external is not None
        if kind and address.is_database and len(request.names) != 1:
            raise FileProblem(
                f"{option(kind)} takes one table of {address}: name it with "
                f"{option('table', 'NAME')}"
            )
        tables, notes, omissions = self.external.tables_at(address, request, self.nested)
        self.tables += [NamedTable(table, kind, tuple(names)) for table in tables]
        self.notes += notes
        self.omissions |= omissions

    def local_path(self, location: Location) -> Path:
        if isinstance(location, Path):
            return location
        assert self.external is not None
        if not location.has_files:
            raise FileProblem(f"{location} is not a file, and cannot be in a group of files")
        return self.external.downloads.local_path(location)

    def _add_files(
        self, group: list[Path], options: MappingOptions, kind: str = "", names: Sequence[str] = ()
    ) -> None:
        if self.external:
            if len(group) == 1 and (lake := self.external.lake_table(group[0], self.nested)):
                self.tables.append(NamedTable(lake, kind, tuple(names)))
                return
            self.external.downloads.fetch(group)
        refuse_lake_files(filter(lake_format, group))
        self.paths += group
        table_count = len(self.tables)
        graph_count = len(self.graphs)
        script_count = len(self.scripts)
        while True:
            try:
                self._open_group(group, options, kind, names)
                return
            except UnclearText as error:
                del self.tables[table_count:]
                del self.graphs[graph_count:]
                del self.scripts[script_count:]
                options = self._answered(error, options)

    def _answered(self, error: UnclearText, options: MappingOptions) -> MappingOptions:
        """Answer a question about an encoding or a delimiter, so that its file can be opened.

        Without a recorded answer, the question stays open. Its first choice is then assumed, to
        find the other questions of the import.
        """
        ((flag, _),) = error.question.choices[0].flags
        recorded = remembered.file_answers(self.records, table_name(error.path), flag)
        is_tried = any(value in options.convention for _, value in recorded)
        if recorded and not (is_tried or getattr(options, flag)):
            self.recalled += recorded
            return remembered.with_answers(options, recorded)
        if any(earlier.question == error.question for earlier in self.unclear):
            raise error
        self.unclear.append(error)
        return options.answered(for_one_table(error.question, error.path).choices[0])

    def _header_lines(self, options: MappingOptions, *names: str) -> range:
        """The lines that a flag, or else a record, names as the header of a table."""
        for name in () if options.header_lines(*names) else names:
            if recorded := remembered.file_answers(self.records, name, "header"):
                self.recalled += recorded
                return remembered.with_answers(options, recorded).header_lines(name)
        return options.header_lines(*names)

    def _open_group(
        self, group: list[Path], options: MappingOptions, kind: str, names: Sequence[str]
    ) -> None:
        """Add the tables, graphs or scripts of local files that belong together."""
        is_alone = len(group) == 1 and not kind
        if is_alone and (declared := self._export(group[0].parent).get(group[0])):
            kind = RELATIONSHIPS if declared.ends else NODES
            self.tables.append(NamedTable(KuzuTable(declared, self.nested), kind, (declared.name,)))
            return
        form = _format(group[-1], is_named=bool(kind))
        if form == "Parquet":
            refuse_lake_files(path.parent for path in group)
        if form == "CSV":
            layout = self.layouts.get(group[0].name) or self.layouts.get(table_name(group[0]))
            layout = layout or remembered.recorded_layout(self.records, table_name(group[0]))
            options = options.of_files(layout)
            table = CsvTable(
                group,
                options.delimiter_of(group[0]),
                options.encoding_of,
                options.dialect,
                options.ignore_extra_columns,
                self.spool,
                self._header_lines(options, table_name(group[0])),
            )
            own = {*table.header} - partition_of(group[0]).keys()
            for other in (one.table for one in self.tables[-1:] if is_numbered(group[0])):
                if other.name == table.name and own.isdisjoint(other.header):
                    raise FileProblem(
                        f"{table.origin} and {other.origin} seem to have no header. Put one "
                        f"first: {option('nodes', 'LABEL=header.csv,part-*')}"
                    )
            self.tables.append(NamedTable(table, kind, tuple(names)))
            return
        if all(map(is_part, group)):
            self.tables.append(NamedTable(ParquetTable(group, self.nested), kind, tuple(names)))
            return
        for path in group:
            opened = self._open(path, form, options)
            tables = _chosen(opened, path, options, is_named=bool(kind))
            for other in (one for one in opened if one not in tables):
                self._omit(
                    other.name, f"{other.origin} is not the table of {option(kind)}", options
                )
            if kind and not tables:
                raise FileProblem(
                    f"{path} is a whole graph, not a table: name it without {option(kind)}"
                )
            self.tables += [
                NamedTable(table) if table.is_aside else NamedTable(table, kind, tuple(names))
                for table in tables
            ]

    def _omit(self, table: str, text: str, options: MappingOptions) -> None:
        if options.table:
            self.unchosen.append(table)
        else:
            self.omissions[table] = text

    def _export(self, folder: Path) -> dict[Path, DeclaredTable]:
        """Return the tables of a Kuzu export folder, keyed by the path of their data file.

        The result is cached. It is empty if the folder is not a Kuzu export.
        """
        if folder not in self._exports:
            if self.external and is_export(folder):
                self.external.downloads.fetch(own_paths(folder))
            tables, notes = read_export(folder) if is_export(folder) else ([], [])
            self._exports[folder] = {table.path: table for table in tables}
            self.notes += notes
        return self._exports[folder]

    def _open(self, path: Path, form: str, options: MappingOptions) -> list[Table]:
        if form == "Parquet":
            return [ParquetTable([path], self.nested)]
        if form == "SQLite":
            queries = self.queries.get(path, {})
            tables, virtual = sqlite_tables(path, options.encoding_of(path), queries, self.spool)
            for name in virtual:
                self._omit(name, f"{path}: the virtual table {name!r} cannot be read", options)
            return tables
        if form == "workbook":
            return workbook_tables(path, partial(self._header_lines, options))
        if form == "Cypher":
            TextFile(path, options.encoding_of(path))  # it refuses what it cannot decode
            self.scripts.append(path)
        elif form == "GraphML":
            self.graphs.append(GraphMLSource(path, self.spool))
        else:
            file = TextFile(path, options.encoding_of(path))
            is_empty_export = _form(path) == ".jsonl" and not path.stat().st_size
            if not (is_graph_file(file) or is_empty_export):
                return json_tables(file, self.nested, self.spool)
            self.graphs.append(JsonLinesSource(file, self.nested, self.spool))
        return []


def find_files(
    paths: Iterable[Location],
    nodes: Iterable[str],
    relationships: Iterable[str],
    options: MappingOptions,
    nested: bool = False,
    external: ExternalSources | None = None,
    was_ignored: IgnoresColumn | None = None,
    records: Sequence[RecordedTable] = (),
) -> Files:
    """Open all files that a command names.

    Args:
        paths: files of any format, folders of them, and addresses, which need ``external``.
        nodes: ``Label1:Label2=header.csv,data.csv``, as ``neo4j-admin`` takes them.
        relationships: ``TYPE=header.csv,data.csv``.
        nested: whether the database stores maps and nested lists (``stores_nested``).
        records: what the database remembers about the source, such as the encodings of its files.

    Raises:
        FileProblem: a file cannot be read, or its format is unknown.
    """
    files = Files(nested=nested, external=external, was_ignored=was_ignored, records=records)
    for kind, given in ((NODES, nodes), (RELATIONSHIPS, relationships)):
        for text in given:
            names, group = _group(text)
            labels = names.split(":") if kind == NODES else [names]
            files.add(group, options, kind, [label for label in labels if label])
    for path in paths:
        files.add([path], options)
    parts = [named.table for named in files.tables if named.table.part]
    for name in options.table:
        if not any(means_table(name, table.name, table.part) for table in parts):
            raise FileProblem(f"{option('table')}: no file has a sheet or table {name!r}")
    return files


def _chosen(
    tables: list[Table], path: Path, options: MappingOptions, *, is_named: bool
) -> list[Table]:
    """Select the sheets or tables of a file that ``--table`` names, or all without that flag."""
    if not tables or not tables[0].part:
        return tables
    wanted = {name.lower() for name in options.table}
    asides = [table for table in tables if table.is_aside and not wanted]
    chosen = [t for t in tables if (t.part.lower() in wanted if wanted else t not in asides)]
    if is_named and len(chosen) > 1 and not wanted:
        as_file = [table for table in chosen if table.part.lower() == table_name(path).lower()]
        if not as_file and is_series(chosen):
            return chosen + asides
        chosen = as_file
    if (is_named and len(chosen) != 1) or not (chosen or asides):
        parts = ", ".join(table.part for table in tables if table.part)
        choices = (
            Choice(f"the table {one.part}", (("table", one.part),)) for one in tables if one.part
        )
        if wanted:
            raise FileProblem(
                f"{path} has the tables {parts}: choose one with {option('table', 'NAME')}"
            )
        raise OpenQuestions(
            [Question(f"{path} has the tables {parts}. Which is meant?", tuple(choices))]
        )
    return chosen + asides


def _format(path: Path, *, is_named: bool) -> str:
    try:
        with open_bytes(path) as file:
            beginning = file.read(64).removeprefix(b"\xef\xbb\xbf").lstrip()
    except Exception as error:  # each decompressor has a class of its own
        raise FileProblem(f"{path} cannot be read: {error}") from None
    found = next((form for mark, form in _BEGINNINGS.items() if beginning.startswith(mark)), "")
    found = found or _FORMATS.get(_form(path), "CSV" if is_named else "")
    if not found:
        raise FileProblem(
            f"{path}: files that end in {_form(path) or 'nothing'} are not supported; use "
            f"{' '.join(_FORMATS)}, and text compressed as .gz"
        )
    return found


def _form(path: Path) -> str:
    return Path(path.name.removesuffix(".gz")).suffix.lower()


def _group(text: str) -> tuple[str, list[Location]]:
    """Parse ``NAMES=file,file`` into the names and the files, expanding wildcards."""
    if named := _NAMED_ADDRESS.fullmatch(text):
        texts = re.split(r",(?=\w+://)", named[2].strip("\"'"))
        return named[1] or "", [SourceAddress.parse(t) if is_address(t) else Path(t) for t in texts]
    names, _, rest = text.rpartition("=")
    paths: list[Location] = []
    for name in rest.strip("\"'").split(","):
        globbed = (path for path in glob.iglob(name) if not is_stray(Path(path).name))
        found = sorted(globbed) if set(name) & set("*?[+\\") else [name]
        found = found or _matching(Path(name))
        if not found:
            raise FileProblem(f"there are no files that match {name}")
        paths += map(Path, found)
    return names, paths


def _parts(path: Path) -> list[Path]:
    """The files of a Parquet data set, or else the path itself."""
    is_plain_folder = path.is_dir() and not lake_format(path)
    return (is_plain_folder and parts_in(path)) or [path]


def _matching(pattern: Path) -> list[str]:
    """List the files whose names match ``pattern`` as a regular expression, as in neo4j-admin."""
    try:
        name = re.compile(pattern.name)
        return [str(path) for path in own_paths(pattern.parent) if name.fullmatch(path.name)]
    except re.error, OSError:
        return []


def _groups_in(path: Path, others: list[Path]) -> list[list[Path]]:
    """Group a folder's files by the input that they form, and add the rest to ``others``.

    A header file comes first in its group.
    """
    if parts := parts_in(path):
        return [parts]
    groups: list[list[Path]] = []
    for file in own_paths(path):
        if file.name.endswith(HEADER_END) or is_no_data(file):
            continue
        if not file.is_dir():
            header = file.with_name(file.name.removesuffix(".gz").removesuffix(".csv") + HEADER_END)
            if _form(file) in _FORMATS or (is_numbered(file) and not file.suffix):
                groups.append([header, file] if header.exists() else [file])
            elif not (file.suffix in (".yaml", ".yml") and is_mapping(file)):
                others.append(file)
        elif file.is_symlink() and path.resolve().is_relative_to(file.resolve()):
            continue
        elif "=" in file.name:
            groups += _groups_in(file, others)
        elif parts := [file] if lake_format(file) else parts_in(file):
            groups.append(parts)
        else:
            rest: list[Path] = []
            inner = _groups_in(file, rest)
            if inner and all(is_numbered(one[-1]) or partition_of(one[-1]) for one in inner):
                groups += inner
                others += rest
            elif inner or rest:
                others.append(file)
    return groups


def is_mapping(path: Path) -> bool:
    """Whether a file looks like a mapping, which may have been edited and have mistakes."""
    with path.open("rb") as file:
        return re.search(rb"""(?m)^[{ "']*tables["' ]*:""", file.read(2**16)) is not None


def name_of(paths: Sequence[Path], flags: str) -> str:
    """The name of an import: a digest of its files' contents and its flags."""
    digest = hashlib.sha256(_BATCHES_VERSION + flags.encode())
    for path in paths:
        with path.open("rb") as file:
            digest.update(path.name.encode() + hashlib.file_digest(file, "sha256").digest())
    return digest.hexdigest()[:24]
