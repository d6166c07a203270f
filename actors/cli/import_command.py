"""``memgraph_ha import``: files into the graph of a running cluster.

Exit status: 0 everything was imported; 1 rows were left out, or it stopped early; 2 called wrongly.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, Final

import click
from neo4j.exceptions import DriverError, Neo4jError

from rayft.actors.cli.command_client import Failed, cluster_option, connected
from rayft.actors.cli.rows_bar import rows_bar
from rayft.actors.cli.subcommand import NOT_DONE_STATUS, run_subcommand
from rayft.actors.transfer.cluster import Cluster, ImportStopped
from rayft.actors.transfer.entities import FileProblem, Notes
from rayft.actors.transfer.files import Files, find_files, name_of
from rayft.actors.transfer.importer import Importer, Report
from rayft.actors.transfer.script_runner import ScriptRunner
from rayft.actors.transfer.tables.csv_source import Mapping
from rayft.actors.transfer.typed_text import Reading
from rayft.actors.transfer.unfinished import forget_all, undo_all, unfinished
from rayft.graph.cypher.procedures.procedures import NOT_FOUND as PROCEDURE_NOT_FOUND

__all__ = ["import_files"]

SHOWN_MAX: Final = 20  # rows that were left out
# Flags that make no other import of the same files.
_NOT_MEANT: Final = ("bad_tolerance", "check_only", "undo", "forget")


def import_files(arguments: Sequence[str]) -> int:
    """Run the subcommand; the exit status."""
    stopped = "Stopped. What was imported stays; the same command goes on from there."
    return run_subcommand(_import, "memgraph_ha import", arguments, aborted=stopped)


def _text_option(flag: str, default: str, metavar: str, text: str) -> Callable[[Any], Any]:
    return click.option(flag, metavar=metavar, default=default, help=text)


@click.command(context_settings={"max_content_width": 100})
@click.argument("files", nargs=-1, type=click.Path(path_type=Path, exists=True))
@click.option(
    "--nodes",
    multiple=True,
    metavar="[LABEL:...=]FILE,...",
    help="CSV files of nodes, with their labels. The first file may have only the header.",
)
@click.option(
    "--relationships",
    multiple=True,
    metavar="[TYPE=]FILE,...",
    help="CSV files of relationships, with their type.",
)
@_text_option("--id", "", "COLUMN", "The column that identifies the nodes of plain CSV files.")
@_text_option("--from", "", "COLUMN", "The column with the id of a relationship's first node.")
@_text_option("--to", "", "COLUMN", "The column with the id of a relationship's last node.")
@click.option(
    "--column",
    "columns",
    multiple=True,
    metavar="NAME=HEADER",
    help="Read a column as if its header were another, such as 'born=born:date' or "
    "'person=:START_ID(Person)'.",
)
@_text_option("--delimiter", "", "CHARACTER", "Between cells. By default, it is found out.")
@_text_option("--array-delimiter", ";", "CHARACTER", "Between members of a list.  [default: ;]")
@_text_option("--encoding", "", "NAME", "Of the text. By default UTF-8, or what the file says.")
@click.option("--decimal", type=click.Choice([",", "."]), help="What parts fractions in numbers.")
@click.option("--dates", type=click.Choice(["dmy", "mdy"]), help="What 01/02/2024 means.")
@click.option(
    "--bad-tolerance",
    type=click.IntRange(min=0),
    default=1000,
    show_default=True,
    help="How many rows may be left out before the import stops.",
)
@click.option("--check-only", is_flag=True, help="Read all files, and import nothing.")
@click.option("--undo", is_flag=True, help="Delete the nodes of imports that were cut off.")
@click.option("--forget", is_flag=True, help="Keep what such imports did, but do not go on.")
@cluster_option
def _import(files: tuple[Path, ...], address: str, database: str | None, **flags: Any) -> None:
    """Import FILES into the graph of a running cluster, while clients go on working.

    FILES are CSV, JSON Lines or Cypher scripts, or folders of them, packed with gzip or not. CSV
    files for neo4j-admin database import work as they are. An import that was cut off goes on
    where it stopped when you run the same command again.

    \b
    memgraph_ha import graph/                  what memgraph_ha export has written
    memgraph_ha import --nodes Person=people.csv --id email
    memgraph_ha import --nodes people.csv --relationships KNOWS=knows.csv --from a --to b --id id
    """
    notes = Notes()
    try:
        found = find_files(files, flags["nodes"], flags["relationships"], _mapping(flags), notes)
        for note in notes.lines:
            click.echo(f"note: {note}", err=True)
        if flags["check_only"]:
            _finish(_checked(found))
            return
        with connected(address) as driver:
            cluster = Cluster(driver, database)
            if flags["undo"] or flags["forget"]:
                _clean(cluster, flags["undo"])
            elif not found.paths:
                raise click.UsageError("Name files to import.")
            if found.paths:
                _run(cluster, found, flags)
    except (FileProblem, OSError) as error:
        raise Failed(str(error)) from None
    except ImportStopped as error:
        raise Failed(
            f"{error}. The import stopped. Run the same command again to go on, or memgraph_ha "
            "import --undo to delete what was imported"
        ) from None
    except (Neo4jError, DriverError) as error:
        if isinstance(error, Neo4jError) and error.code == PROCEDURE_NOT_FOUND:
            raise Failed("the servers run an older version; import when all are upgraded") from None
        raise Failed(str(getattr(error, "message", None) or error)) from None


def _mapping(flags: dict[str, Any]) -> Mapping:
    columns = {}
    for text in flags["columns"]:
        name, equals, header = text.partition("=")
        if not equals:
            raise click.UsageError(f"--column takes NAME=HEADER, not {text!r}")
        columns[name] = header
    for name in ("delimiter", "array_delimiter"):
        flags[name] = {"\\t": "\t", "TAB": "\t"}.get(flags[name], flags[name])
        if len(flags[name]) > 1:
            raise click.UsageError(f"--{name.replace('_', '-')} takes one character")
    reading = Reading(flags["array_delimiter"], flags["dates"] or "", flags["decimal"] or "")
    return Mapping(
        reading,
        flags["delimiter"],
        flags["encoding"],
        flags["id"],
        flags["from"],
        flags["to"],
        columns,
    )


def _run(cluster: Cluster, found: Files, flags: dict[str, Any]) -> None:
    scripts = [ScriptRunner(cluster, path, flags["encoding"]) for path in found.scripts]
    tables = [path for path in found.paths if path not in found.scripts]
    meant = {name: value for name, value in flags.items() if name not in _NOT_MEANT}
    name = name_of(tables, repr(sorted(meant.items())))
    others = unfinished(cluster)
    for own in (name, *(script.name for script in scripts)):
        others.pop(own, None)
    if others:
        raise Failed(
            f"an import was cut off: {'; '.join(others.values())}. Run its command again, or "
            "memgraph_ha import --undo to delete what it imported, or --forget to keep that"
        )
    report = Report()
    if found.sources:
        with rows_bar(found.lines) as progress:
            shown = ", ".join(map(str, tables))[:200]
            importer = Importer(
                cluster, name, shown, skipped_max=flags["bad_tolerance"], progress=progress
            )
            try:
                report = importer.run(found.sources)
            except ImportStopped:
                if importer.is_empty:
                    importer.forget()
                raise
    for script in scripts:
        with rows_bar(0) as progress:
            count = script.run(progress)
        if count:
            click.echo(f"{script.path}: {count:,} statements")
    try:
        _finish(report if found.sources else None)
    finally:  # what was imported is known to its user now
        if found.sources:
            importer.forget()
        for script in scripts:
            script.forget()


def _finish(report: Report | None) -> None:
    """Print what became of the rows. Raises ``Exit`` if some were left out."""
    if report is None:
        return
    said = f"{report.nodes:,} nodes and {report.relationships:,} relationships"
    if report.resumed:
        said += f"; {report.resumed:,} rows of them had been imported before"
    click.echo(said)
    if report.skipped_count:
        click.echo(f"{report.skipped_count:,} rows were left out:", err=True)
        for row in report.skipped[:SHOWN_MAX]:
            click.echo(f"  {row}", err=True)
        if report.skipped_count > SHOWN_MAX:
            click.echo("  ...", err=True)
        raise click.exceptions.Exit(NOT_DONE_STATUS)


def _checked(found: Files) -> Report:
    """Read everything as an import would, without a database."""
    report = Report()
    for source in found.sources:
        for batch in source.nodes():
            report.nodes += len(batch)
            report.skipped += batch.skipped
        for batch in source.relationships():
            report.relationships += len(batch)
            report.skipped += batch.skipped
    report.skipped_count = len(report.skipped)
    return report


def _clean(cluster: Cluster, undo: bool) -> None:
    names = "; ".join(unfinished(cluster).values()) or "no import was cut off"
    if undo:
        click.echo(f"{names}: deleted {undo_all(cluster):,} nodes")
    else:
        forget_all(cluster)
        click.echo(f"{names}: forgotten")
