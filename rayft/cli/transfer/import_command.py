"""``rayft import``: files, or another database, into the graph of a running cluster.

Exit status: 0 everything was imported, or all but what ``--bad-tolerance`` allows; 1 it was
refused, stopped early, or is incomplete; 2 called wrongly.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import click

from rayft.cli.command_client import Failed, connected, database_option, directory_as_address
from rayft.cli.subcommand import NOT_DONE_STATUS, Subcommand
from rayft.cli.terminal import Terminal
from rayft.cli.transfer.import_source import FileOrAddress, source_options, source_password
from rayft.cli.transfer.neo4j_admin import translated
from rayft.cli.transfer.subscriber_command import follow, follow_options
from rayft.client.cluster_address import ClusterAddress
from rayft.client.errors import NotReachable, QueryError
from rayft.client.job_handle import JobHandle
from rayft.transfer.databases.copying import copy_database
from rayft.transfer.entities import FileProblem
from rayft.transfer.file_import import FileImport
from rayft.transfer.import_options import DEFAULTS, ImportOptions, WrongOptions, source_among
from rayft.transfer.loads import ImportStopped, failure_text
from rayft.transfer.mapping.options import ID_TYPES
from rayft.transfer.questions import OpenQuestions
from rayft.transfer.refresh.summary import REMOVED_FRACTION_MAX
from rayft.transfer.tables.csv_dialects import DIALECTS
from rayft.transfer.target_graph import keeps_past


def _text_option(flag: str, default: str, metavar: str, text: str) -> Callable[[Any], Any]:
    return click.option(flag, metavar=metavar, default=default, help=text)


def _repeated_option(flag: str, metavar: str, text: str, *name: str) -> Callable[[Any], Any]:
    return click.option(flag, *name, metavar=metavar, multiple=True, help=text)


@click.command(
    "import",
    cls=Subcommand,
    aborted="Stopped. The rows imported so far are kept; run the same command to resume.",
    rewrite=lambda arguments: translated(directory_as_address(arguments)),
)
@click.argument("files", nargs=-1, type=FileOrAddress())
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
    "--id",
    "COLUMN",
    (
        "The key column of nodes. Separate several with commas. TABLE.none imports a table "
        "without a key."
    ),
)
@_repeated_option(
    "--from", "COLUMN[=LABEL]", "The column with the id of a relationship's start node.", "start"
)
@_repeated_option(
    "--to", "COLUMN[=LABEL]", "The column with the id of a relationship's end node.", "end"
)
@_repeated_option(
    "--reference",
    "COLUMN=LABEL",
    "A foreign key or a list of them, and the nodes that it refers to: LABEL, LABEL.PROPERTY, "
    "*.PROPERTY for those of several tables, or none.",
)
@_repeated_option(
    "--extract",
    "COLUMN[=LABEL]",
    (
        "Create a node for each distinct value of this column in a denormalized table, such as "
        "customer_id in orders. Columns that depend on it, such as customer_name, become "
        "properties of those nodes."
    ),
)
@_repeated_option(
    "--keep-column",
    "COLUMN",
    "Store a foreign key as a property, in addition to its relationship. '*' stores all of them.",
)
@_repeated_option("--type-column", "COLUMN", "The column with the type of each relationship.")
@_repeated_option(
    "--unnest",
    "COLUMN",
    "Import a list of objects deep in a JSON file, such as data.items, as a table.",
)
@_repeated_option(
    "--split",
    "COLUMN",
    "Make one table of the JSON objects with each value of this column, such as type.",
)
@_repeated_option("--kind", "TABLE=KIND", "What a table's rows are: nodes, relationships or skip.")
@_repeated_option(
    "--same-as",
    "TABLE=EARLIER",
    "The earlier table of which a table is a new version, or none for a table of its own.",
)
@_repeated_option("--table", "NAME", "A sheet or table to take from a file or database.")
@_repeated_option(
    "--leave-out",
    "NAME",
    "A part of the input that cannot be stored, as a question names it, or '*'.",
)
@_repeated_option("--null", "TEXT", "Text that means a missing value. Detected by default.")
@click.option("--create-nodes", is_flag=True, help="Create nodes that are referred to but missing.")
@click.option(
    "--append",
    is_flag=True,
    help="Add all rows that have no key, even if the graph has equal ones.",
)
@click.option(
    "--skip-existing",
    is_flag=True,
    help="Of the rows that have no key, add only those that the graph has no equal of.",
)
@click.option(
    "--mapping",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    help="Import as this mapping file says.",
)
@click.option(
    "--save-mapping",
    type=click.Path(path_type=Path, dir_okay=False),
    help="Write the mapping to this file, and import nothing. A mapping that is there keeps its "
    "edits.",
)
@click.option(
    "--save-graph-type",
    type=click.Path(path_type=Path, dir_okay=False),
    help="Write the graph type that a SQL database declares to this file, and import nothing.",
)
@click.option(
    "-y",
    "--yes",
    is_flag=True,
    help="Do not ask about a proposed mapping, or about what cannot be copied.",
)
@click.option(
    "--column",
    multiple=True,
    metavar="NAME=HEADER",
    help="Replace a column's header, to set its name or type, as in 'born=born:date' or "
    "'person=:START_ID(Person)'.",
)
@_text_option("--delimiter", "", "CHARACTER", "Separator of cells. Detected by default.")
@_text_option("--array-delimiter", ";", "CHARACTER", "Separator within lists.  [default: ;]")
@_text_option(
    "--encoding",
    "",
    "NAME",
    "Encoding of text files that are not Unicode.",
)
@click.option(
    "--dialect",
    type=click.Choice(list(DIALECTS)),
    help="Whether cells have quotes (csv), backslashes as escapes (text), both (mysql) or neither "
    "(plain). Detected by default. Use legacy for files of Neo4j 3.",
)
@click.option(
    "--ignore-extra-columns",
    is_flag=True,
    help="Ignore cells beyond the last column of the header.",
)
@click.option(
    "--id-type",
    type=click.Choice(ID_TYPES, case_sensitive=False),
    help="Type of the :ID columns in files for neo4j-admin.  [default: string]",
)
@click.option(
    "--trim-strings",
    is_flag=True,
    help="Trim spaces around cells in files for neo4j-admin, as is done for other files.",
)
@click.option("--decimal", type=click.Choice([",", "."]), help="Decimal separator: 1,5 or 1.5.")
@click.option(
    "--dates",
    type=click.Choice(["dmy", "mdy"]),
    help="Order of day and month in dates such as 01/02/2024.",
)
@_text_option("--century", "", "YEAR", "The earliest year that two digits mean, with --dates.")
@_repeated_option(
    "--convention",
    "TABLE=VALUE",
    "One table's decimal, dates, century or encoding, its delimiter, as in delimiter:;, or its "
    "header's lines, as in header:1-2.",
)
@click.option(
    "--bad-tolerance",
    type=click.IntRange(min=0),
    help="Leave out up to this many bad rows. By default, one bad row fails the import.",
)
@click.option(
    "--refresh",
    is_flag=True,
    help=(
        "Synchronize the graph with the tables: also delete the nodes and relationships of their "
        "labels and types that are missing from the input."
    ),
)
@_text_option(
    "--part",
    "",
    "NAME",
    "The part of the graph that the rows fill, such as a source or a day. A refresh deletes only "
    "there.",
)
@click.option(
    "--unclaimed",
    type=click.Choice(["take", "leave"]),
    help="With --refresh: take facts whose source is not known for this input's, or leave them.",
)
@click.option(
    "--max-removed",
    type=click.FloatRange(0, 1),
    metavar="FRACTION",
    default=REMOVED_FRACTION_MAX,
    show_default=True,
    help="Maximum fraction of a label or type that a refresh may delete.",
)
@click.option(
    "--skip-missing-nodes",
    is_flag=True,
    help="With --refresh: skip relationships whose start or end node does not exist.",
)
@click.option(
    "--keep-nodes",
    is_flag=True,
    help="With --refresh: if a node is missing from the input, remove the table's first label "
    "from it instead of deleting it.",
)
@click.option(
    "--check-only",
    "dry_run",
    is_flag=True,
    help="Read all files, and import nothing. Also --dry-run.",
)
@click.option("--undo", is_flag=True, help="Delete what interrupted imports have created.")
@click.option(
    "--forget",
    is_flag=True,
    help="Keep the data of interrupted imports, and discard their progress.",
)
@follow_options
@source_options
@database_option
def import_files(files: tuple[Any, ...], address: str, database: str | None, **flags: Any) -> None:
    """Import FILES into the graph of a running cluster, while clients continue working.

    FILES are tables (CSV, JSON, JSON Lines, Parquet, Excel, SQLite), GraphML or Cypher scripts, or
    folders of them. For tables, the command proposes labels, keys and relationships, and asks where
    it is unsure. The files and flags of neo4j-admin database import work as they are, and so does
    the folder that EXPORT DATABASE of Kuzu or Ladybug writes. An import that was interrupted
    resumes where it stopped when you run the same command again.

    FILES may also be tables of Delta Lake or Iceberg, or addresses: postgresql://, mysql://, s3://,
    https:// and iceberg://. This command reads them, so the servers need no access to them.

    To copy a running Neo4j or Memgraph, give its Bolt address in place of FILES. The command copies
    the graph, indexes and constraints, and then compares the numbers of nodes and relationships.

    Where a flag takes a COLUMN, write TABLE.COLUMN to apply the flag to one table only.

    \b
    rayft import shop/                   a folder of tables, or an export
    rayft import shop/ --save-mapping shop.yaml
    rayft import --mapping shop.yaml
    rayft import --mapping shop.yaml --refresh --dry-run
    rayft import --nodes Person=people.csv --id email
    rayft import --nodes Person=people.csv --relationships KNOWS=knows.csv --from a --to b
    rayft import postgresql://ada@db.example.com/shop --table customers --table orders
    rayft import postgresql://ada@db.example.com/shop --follow
    rayft import neo4j://old-host --source-username neo4j
    """
    with _failures(), ExitStack() as stack:
        options, source = _options(files, flags)
        connect = partial(_target, stack, address, database)
        if flags["follow"] or flags["unfollow"]:
            follow(connect, files, options, flags["slot"], ends=flags["unfollow"])
            return
        operation = "refresh" if options.refresh else "import"
        is_optional = options.only_reads and not options.refresh
        target = connect(operation, writes=not options.only_reads, is_optional=is_optional)
        output = Terminal()
        job = stack.enter_context(FileImport(target, options, output))
        if source:
            job.plan(())
            report, is_complete = copy_database(target, source, options, output)
            outcome = _Outcome(is_complete and not report.exceeds(job.bad_tolerance))
        else:
            outcome = _load_asking(job, files, options, output)
        if (
            outcome.may_have_written
            and target
            and target.before != (after := target.after)
            and keeps_past(target)
        ):
            span = f"BETWEEN '{target.before}' AND '{after}'"
            output.note(f"REVERT DATABASE takes this {operation} back: {span}")
    if not outcome.is_complete:
        raise click.exceptions.Exit(NOT_DONE_STATUS)


class _Outcome(NamedTuple):
    is_complete: bool
    may_have_written: bool = True


def _load_asking(
    job: FileImport, files: tuple[Any, ...], options: ImportOptions, output: Terminal
) -> _Outcome:
    """Import or refresh. At a terminal, prompt for the questions about rows, and begin again."""
    while True:
        try:
            return _load(job, files, options, output)
        except OpenQuestions as error:
            if options.yes or options.dry_run or not job.ask(error.questions):
                raise


def _load(
    job: FileImport, files: tuple[Any, ...], options: ImportOptions, output: Terminal
) -> _Outcome:
    plan = job.plan(files)
    if plan is None:
        return _Outcome(is_complete=True)
    if not options.refresh:
        report = job.run(plan)
        return _Outcome(is_complete=not report.exceeds(job.bad_tolerance))
    summary = job.refresh(plan)
    output.say(str(summary))
    has_changes = any((summary.added, summary.changed, summary.removed, summary.kept))
    return _Outcome(is_complete=not summary.problems, may_have_written=has_changes)


@contextmanager
def _failures() -> Iterator[None]:
    try:
        yield
    except WrongOptions as error:
        raise click.UsageError(str(error)) from None
    except (FileProblem, ImportStopped, OSError) as error:
        raise Failed(str(error)) from None


def _options(
    files: tuple[Any, ...], flags: dict[str, Any]
) -> tuple[ImportOptions, ClusterAddress | None]:
    """Check the flags, and return the options, and the graph database to copy."""
    options = ImportOptions.of({name: flags.get(name) for name in DEFAULTS})
    if not (files or options.names_files or options.undo or options.forget):
        raise WrongOptions("Name files to import.")
    source = source_among(files, options)
    if flags["follow"] and flags["unfollow"]:
        raise WrongOptions("--follow cannot be combined with --unfollow.")
    if flags["follow"] or flags["unfollow"]:
        if source:
            raise WrongOptions("Only PostgreSQL can be followed, not a graph database.")
    elif flags["slot"]:
        raise WrongOptions("--slot needs --follow or --unfollow.")
    elif not options.refresh and (
        options.skip_missing_nodes
        or options.keep_nodes
        or options.unclaimed
        or options.max_removed != REMOVED_FRACTION_MAX
    ):
        raise WrongOptions(
            "--unclaimed, --keep-nodes, --max-removed and --skip-missing-nodes need --refresh."
        )
    password = source_password(files, options, flags["source_password_file"])
    return replace(options, source_password=password), source


def _target(
    stack: ExitStack,
    address: str,
    database: str | None,
    operation: str,
    *,
    writes: bool = True,
    is_optional: bool = False,
) -> JobHandle | None:
    try:
        db = stack.enter_context(connected(address, writes=writes, waits=True))
    except Failed:
        if not is_optional:
            raise
        click.echo(
            f"note: {address} cannot be reached, so the graph is assumed to be empty", err=True
        )
        return None
    return stack.enter_context(_reported(JobHandle(db.use(database or None), operation)))


@contextmanager
def _reported(target: JobHandle) -> Iterator[JobHandle]:
    try:
        yield target
    except (NotReachable, QueryError) as error:
        raise Failed(failure_text(error)) from None
    finally:
        for line in target.warnings:
            click.echo(line, err=True)
