"""Chooses an export's format and writer, and replaces the target only once it is complete."""

import os
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, nullcontext
from pathlib import Path
from typing import IO, Final, cast

from rayft.actors.base.output_paths import check_replaceable, unfinished_name
from rayft.actors.base.stray_files import has_lasting_strays, own_paths, remove_tree
from rayft.option_spelling import either
from rayft.transfer.cypher_writer import CypherWriter
from rayft.transfer.databases.exported_denials import ExportedDenials, WithSecondLine
from rayft.transfer.exporter import ExportReader
from rayft.transfer.graphml import GraphMLWriter
from rayft.transfer.json_lines import JsonLinesWriter
from rayft.transfer.sources.spool_directory import spool_directory
from rayft.transfer.tables.csv_writer import SCHEMA_FILE, CsvWriter, is_export_file
from rayft.transfer.tables.parquet_files import ParquetWriter

ENDINGS: Final = {
    ".csv": "csv",
    ".jsonl": "jsonl",
    ".ndjson": "jsonl",
    ".json": "jsonl",
    ".cypher": "cypher",
    ".cypherl": "cypher",
    ".parquet": "parquet",
    ".graphml": "graphml",
    ".xlsx": "xlsx",
}


def _check_target(target: Path, replace: bool, force: bool, new: Path | None = None) -> None:
    """Raise if an export must not be written to ``target``.

    Raises ``FileNotFoundError`` if the parent folder is missing. Raises ``FileExistsError`` in
    three cases: the target is a database; it is a folder with files that are not from an export,
    and ``force`` is not set; or it exists, is not an empty folder, and ``replace`` is not set.
    ``new`` is the export itself, which may be inside the target.
    """
    if not target.parent.is_dir():
        raise FileNotFoundError(f"the folder {target.parent} does not exist")
    check_replaceable(target)
    contents = [one for one in own_paths(target) if one != new] if target.is_dir() else []
    other = next((one for one in contents if not is_export_file(one)), None)
    if other and not force:  # the folder's contents are removed
        raise FileExistsError(
            f"{target} has files that are not from an export, such as {other.name}; choose "
            "another name"
        )
    if not replace and (contents if target.is_dir() else os.path.lexists(target)):
        raise FileExistsError(
            f"{target} exists already; choose another name, or add "
            f"{either(command='--force', python='replace=True')}"
        )


def write_graph(
    reader: ExportReader,
    form: str,
    path: Path,
    raw: bool,
    progress: Callable[[int], None],
    denials: ExportedDenials | None = None,
) -> Sequence[str]:
    """Write the whole graph, and return notes for the user. The path ``-`` is standard output."""
    comment = denials.line("cypher") if denials else ""
    if form in ("csv", "parquet"):
        if form == "csv":
            with closing(CsvWriter(path, raw=raw)) as folder:
                notes = reader.write(folder, progress)
        else:
            notes = reader.write(ParquetWriter(path), progress)
        schema = "".join(f"{statement};\n" for statement in reader.schema())
        (path / SCHEMA_FILE).write_text(comment + schema, "utf-8")
        return notes
    with nullcontext(sys.stdout) if str(path) == "-" else path.open("w", encoding="utf-8") as file:
        if form == "cypher":
            file.write(comment)
            return reader.write(CypherWriter(file, reader.schema()), progress, as_objects=True)
        noted = cast(IO[str], WithSecondLine(file, denials.line(form))) if denials else file
        if form == "graphml":
            with tempfile.TemporaryFile("w+", encoding="utf-8", dir=spool_directory()) as spool:
                return reader.write(GraphMLWriter(noted, spool), progress)
        return reader.write(JsonLinesWriter(noted), progress)


@contextmanager
def replacing(target: Path, replace: bool, *, force: bool = False) -> Iterator[Path]:
    """Yield a temporary path beside the target, which replaces it on success.

    ``_check_target`` runs before and after the export, in case the target appears meanwhile.
    A folder that must stay, such as the top of a volume, gets the temporary path inside it.
    """
    _check_target(target, replace, force)
    place = target.resolve() if target.is_dir() else target
    must_stay = place.is_dir() and (os.path.ismount(place) or has_lasting_strays(place))
    new = (place if must_stay else place.parent) / unfinished_name(place.name)
    try:
        yield new
        _check_target(place, replace, force, new)
        _put_in_place(new, place, must_stay)
    finally:
        remove_tree(new)


def _put_in_place(new: Path, target: Path, must_stay: bool) -> None:
    """Rename a file or folder, or move its files up into a ``target`` that must stay.

    What was there is deleted only after that has succeeded.
    """
    if not (os.path.lexists(target) and (new.is_dir() or target.is_dir())):
        new.replace(target)
        return
    old = new.with_suffix(".old")
    moves = [(target, old), (new, target)]
    with ExitStack() as undo:
        if must_stay:
            if not new.is_dir():
                raise FileExistsError(
                    f"{target} is a folder that cannot be replaced; name a file in it"
                )
            moves = [(path, old / path.name) for path in own_paths(target) if path != new]
            moves += [(path, target / path.name) for path in own_paths(new)]
            old.mkdir()
            undo.callback(old.rmdir)
        for source, destination in moves:
            source.rename(destination)
            undo.callback(destination.rename, source)
        undo.pop_all()
    remove_tree(old)
