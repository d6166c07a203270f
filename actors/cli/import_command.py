"""``memgraph_ha import``: files into the graph of a running cluster.

Exit status: 0 everything was imported; 1 rows were left out, or it stopped early; 2 called wrongly.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import fields
from pathlib import Path
from typing import Any, Final

import click
from neo4j.exceptions import DriverError, Neo4jError

from rayft.actors.cli.command_client import Failed, cluster_option, connected
from rayft.actors.cli.import_plan import Plan, confirm, make_plan, open_files
from rayft.actors.cli.rows_bar import rows_bar
from rayft.actors.cli.subcommand import NOT_DONE_STATUS, run_subcommand
from rayft.actors.transfer.cluster import Cluster, ImportStopped
from rayft.actors.transfer.entities import FileProblem
from rayft.actors.transfer.files import name_of
from rayft.actors.transfer.importer import Importer, Report, check
from rayft.actors.transfer.mapping.options import Options
from rayft.actors.transfer.script_runner import ScriptRunner, check_script
from rayft.actors.transfer.table_import import constrain_keys
from rayft.actors.transfer.unfinished import forget_all, undo_all, unfinished
from rayft.graph.cypher.procedures.procedures import NOT_FOUND as PROCEDURE_NOT_FOUND

__all__ = ["import_files"]

SHOWN_MAX: Final = 20  # rows that were left out
# Of a script, before the first write. Longer ones are dumps, whose parsing would double their time.
_CHECKED_STATEMENTS: Final = 500


def import_files(arguments: Sequence[str]) -> int:
    """Run the subcommand; the exit status."""
    stopped = "Stopped. What was imported stays; the same command goes on from there."
    return run_subcommand(_import, "memgraph_ha import", arguments, aborted=stopped)


def _text_option(flag: str, default: str, metavar: str, text: str) -> Callable[[Any], Any]:
    return click.option(flag, metavar=metavar, default=default, help=text)


def _repeated_option(flag: str, metavar: str, text: str, *name: str) -> Callable[[Any], Any]:
    return click.option(flag, *name, metavar=metavar, multiple=True, help=text)


@click.command(context_settings={"max_content_width": 100})
@click.argument("files", nargs=-1, type=click.Path(path_type=Path, exists=True))
@click.option(
    "--nodes",
    multiple=True,
    metavar="[LABEL:...=]FILE,...",
    help="Tables of nodes, with their labels. The first CSV file may have only the header.",
)
@click.option(
    "--relationships",
    multiple=True,
    metavar="[TYPE=]FILE,...",
    help="Tables of relationships, with their type.",
)
@_repeated_option(
    "--id", "COLUMN", "The column that identifies nodes; several with commas; TABLE.none for none."
)
@_repeated_option(
    "--from", "COLUMN[=LABEL]", "The column with the id of a relationship's first node.", "start"
)
@_repeated_option(
    "--to", "COLUMN[=LABEL]", "The column with the id of a relationship's last node.", "end"
)
@_repeated_option(
    "--reference",
    "COLUMN=LABEL",
    "A foreign key, and the nodes that it refers to: LABEL, LABEL.PROPERTY or none.",
)
@_repeated_option("--kind", "TABLE=KIND", "What a table's rows are: nodes, relationships or skip.")
@_repeated_option("--table", "NAME", "A sheet or table to take from a file that has several.")
@_repeated_option("--null", "TEXT", "A cell that is a missing value. By default, it is found out.")
@click.option("--create-nodes", is_flag=True, help="Create nodes that are referred to but missing.")
@click.option("--append", is_flag=True, help="Add rows without a key even if the graph has them.")
@click.option(
    "--mapping",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    help="Import as this mapping file says.",
)
@click.option(
    "--save-mapping",
    type=click.Path(path_type=Path, dir_okay=False),
    help="Write the mapping to this file, and import nothing.",
)
@click.option("-y", "--yes", is_flag=True, help="Do not ask whether a proposed mapping is right.")
@click.option(
    "--column",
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
@click.option("--undo", is_flag=True, help="Delete what imports that were cut off created.")
@click.option("--forget", is_flag=True, help="Keep what such imports did, but do not go on.")
@cluster_option
def _import(files: tuple[Path, ...], address: str, database: str | None, **flags: Any) -> None:
    """Import FILES into the graph of a running cluster, while clients go on working.

    FILES are tables (CSV, JSON, JSON Lines, Parquet, Excel, SQLite), GraphML or Cypher scripts, or
    folders of them. For tables, the command proposes labels, keys and relationships, and asks where
    it is unsure. Files for neo4j-admin database import work as they are. An import that was cut off
    goes on where it stopped when you run the same command again.

    A flag's COLUMN may be written TABLE.COLUMN.

    \b
    memgraph_ha import shop/                   a folder of tables, or an export
    memgraph_ha import shop/ --save-mapping shop.yaml
    memgraph_ha import --mapping shop.yaml
    memgraph_ha import --nodes Person=people.csv --id email
    memgraph_ha import --nodes Person=people.csv --relationships KNOWS=knows.csv --from a --to b
    """
    options = _options(flags)
    cleans, only_reads = (
        flags["undo"] or flags["forget"],
        flags["check_only"] or flags["save_mapping"],
    )
    if not (files or flags["nodes"] or flags["relationships"] or flags["mapping"] or cleans):
        raise click.UsageError("Name files to import.")
    try:
        found, saved = open_files(files, flags, options)
        with ExitStack() as stack:
            cluster = _cluster(stack, address, database, optional=bool(only_reads))
            if cluster and cleans and not only_reads:
                _clean(cluster, flags["undo"])
            if not found.paths:
                return
            plan = make_plan(found, saved, options, cluster, append=flags["append"])
            if flags["save_mapping"]:
                plan.save(flags["save_mapping"])
            if flags["check_only"]:
                for path in found.scripts:
                    check_script(path, flags["encoding"])
                _finish(check(plan.sources, cluster))
            if cluster and not only_reads:
                _run(cluster, plan, flags)
    except (FileProblem, ImportStopped, OSError) as error:
        raise Failed(str(error)) from None
    except (Neo4jError, DriverError) as error:
        if isinstance(error, Neo4jError) and error.code == PROCEDURE_NOT_FOUND:
            raise Failed(
                "the servers run an older version, which cannot add rows to nodes that exist. Run "
                "the same command again when all are upgraded"
            ) from None
        raise Failed(str(getattr(error, "message", None) or error)) from None


def _options(flags: dict[str, Any]) -> Options:
    for name, form in (("column", "NAME=HEADER"), ("reference", "COLUMN=LABEL")):
        for text in flags[name]:
            if "=" not in text:
                raise click.UsageError(f"--{name} takes {form}, not {text!r}")
    for name in ("delimiter", "array_delimiter"):
        flags[name] = {"\\t": "\t", "TAB": "\t"}.get(flags[name], flags[name])
        if len(flags[name]) > 1:
            raise click.UsageError(f"--{name.replace('_', '-')} takes one character")
    given = {field.name: flags[field.name] for field in fields(Options)}
    return Options(**{name: value for name, value in given.items() if value})


def _cluster(
    stack: ExitStack, address: str, database: str | None, *, optional: bool
) -> Cluster | None:
    try:
        return Cluster(stack.enter_context(connected(address)), database)
    except Failed:
        if not optional:
            raise
    click.echo(f"note: {address} cannot be asked, so the graph is taken to be empty", err=True)
    return None


def _run(cluster: Cluster, plan: Plan, flags: dict[str, Any]) -> None:
    found = plan.files
    scripts = [ScriptRunner(cluster, path, flags["encoding"]) for path in found.scripts]
    for path in found.scripts:
        check_script(path, flags["encoding"], _CHECKED_STATEMENTS)
    paths = [path for path in found.paths if path not in found.scripts]
    name = name_of(paths, plan.meaning)
    others = unfinished(cluster)
    goes_on = bool(others)
    for own in (name, *(script.name for script in scripts)):
        others.pop(own, None)
    if others:
        raise Failed(
            f"an import was cut off: {'; '.join(others.values())}. Run its command again, or "
            "memgraph_ha import --undo to delete what it imported, or --forget to keep that"
        )
    if not goes_on:
        plan.refuse_doubles(cluster)
    if not flags["yes"]:
        confirm(plan)
    constrain_keys(cluster, plan.tables)
    report = None
    if plan.sources:
        with rows_bar(plan.row_count) as progress:
            shown = ", ".join(map(str, paths))[:200]
            importer = Importer(
                cluster, name, shown, skipped_max=flags["bad_tolerance"], progress=progress
            )
            report = _import_rows(importer, plan)
    for script in scripts:
        _run_script(script)
    try:
        _finish(report)
    finally:  # what was imported is known to its user now
        if report:
            importer.forget()
        for script in scripts:
            script.forget()


def _import_rows(importer: Importer, plan: Plan) -> Report:
    try:
        return importer.run(plan.sources)
    except Neo4jError:
        if importer.is_empty:
            importer.forget()
        raise
    except (ImportStopped, FileProblem) as error:
        if importer.is_empty:
            importer.forget()
            raise Failed(f"{error}. No rows were imported") from None
        raise Failed(
            f"{error}. The import stopped. Run the same command again to go on, or memgraph_ha "
            "import --undo to delete what was imported"
        ) from None


def _run_script(script: ScriptRunner) -> None:
    try:
        with rows_bar(0) as progress:
            count = script.run(progress)
    except ImportStopped as error:
        raise Failed(
            f"{error}\nThe script stopped; what it has committed stays. Correct it and run the "
            "same command again to go on, or memgraph_ha import --forget to give it up"
        ) from None
    if count:
        click.echo(f"{script.path}: {count:,} statements")


def _finish(report: Report | None) -> None:
    """Print what became of the rows. Raises ``Exit`` if some were left out."""
    if report is None:
        return
    said = f"{report.nodes:,} nodes and {report.relationships:,} relationships"
    if report.existing:
        said += f" are new; {report.existing:,} were in the graph already"
    if report.replaced:
        said += f"; {report.replaced:,} relationships were deleted, as foreign keys have changed"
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


def _clean(cluster: Cluster, undo: bool) -> None:
    """Undo or forget the imports that were cut off."""
    names = "; ".join(unfinished(cluster).values()) or "no import was cut off"
    if not undo:
        forget_all(cluster)
        click.echo(f"{names}: forgotten")
        return
    undone = undo_all(cluster)
    if undone.nodes or not undone.scripts:
        click.echo(f"{names}: deleted {undone.nodes:,} nodes, and the imported relationships")
    if undone.updated:
        click.echo(f"{undone.updated:,} rows had updated what was there; those changes stay")
    if undone.scripts:
        done = "; ".join(
            f"{count:,} statements of {name}" for name, count in undone.scripts.items()
        )
        raise Failed(
            f"a script cannot be undone: {done} are committed, and stay. Run its command again to "
            "go on, or memgraph_ha import --forget to give it up"
        )
