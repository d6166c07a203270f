"""``rayft import``: files, or another database, into the graph of a running cluster.

Exit status: 0 everything was imported, or all but what ``--bad-tolerance`` allows; 1 it was
refused, stopped early, or is incomplete; 2 called wrongly.
"""

import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import fields
from functools import partial
from pathlib import Path
from typing import Any
from uuid import uuid4

import click
from neo4j.exceptions import DriverError, Neo4jError

from rayft.cli.command_client import (
    Failed,
    connected,
    database_option,
    directory_as_address,
    served,
)
from rayft.cli.subcommand import NOT_DONE_STATUS, Subcommand
from rayft.cli.transfer.import_plan import (
    confirm,
    has_terminal,
    make_plan,
    open_files,
    save_graph_type,
)
from rayft.cli.transfer.import_source import (
    FileOrAddress,
    read_source,
    source_login,
    source_options,
)
from rayft.cli.transfer.neo4j_admin import translated
from rayft.cli.transfer.rows_bar import rows_bar
from rayft.cli.transfer.subscriber_command import check_follow_flags, follow, follow_options
from rayft.client.cluster_address import ClusterAddress
from rayft.graph.errors import message_of
from rayft.graph.library.procedures.bulk_procedures import CREATE_ROWS
from rayft.transfer.cluster import Cluster, ImportStopped, stores_nested
from rayft.transfer.constraints import read_constraints
from rayft.transfer.databases.source_graph import SourceGraph, count_graph
from rayft.transfer.databases.source_schema import (
    SourceSchema,
    missing_schema,
    read_schema,
)
from rayft.transfer.entities import FileProblem
from rayft.transfer.importer import SHOWN_MAX, Importer, ImportReport, check
from rayft.transfer.mapping.options import ID_TYPES, MappingOptions
from rayft.transfer.plan import (
    ImportPlan,
    carried_out,
    goes_on,
    import_rows,
)
from rayft.transfer.refresh.run import RefreshOptions, refresh_plan
from rayft.transfer.refresh.summary import REMOVED_FRACTION_MAX
from rayft.transfer.script_runner import check_script
from rayft.transfer.sources.address import SourceAddress, SourceLogin
from rayft.transfer.sources.external import ExternalSources
from rayft.transfer.tables.csv_dialects import DIALECTS
from rayft.transfer.unfinished import forget_all, id_at_start, undo_all, unfinished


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
@_repeated_option("--table", "NAME", "A sheet or table to take from a file or database.")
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
    "Encoding of text files. Detected by default.",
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
@_repeated_option("--convention", "TABLE=VALUE", "The --decimal or --dates of one table.")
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
    "--check-only", is_flag=True, help="Read all files, and import nothing. Also --dry-run."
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
    options = _options(flags)
    cleans, only_reads = (
        flags["undo"] or flags["forget"],
        flags["check_only"] or flags["save_mapping"] or flags["save_graph_type"],
    )
    if not (files or flags["nodes"] or flags["relationships"] or flags["mapping"] or cleans):
        raise click.UsageError("Name files to import.")
    source = _source_address(files, flags, options)
    check_follow_flags(flags, copies=bool(source))
    if flags["follow"] or flags["unfollow"]:
        _follow(files, address, database, flags, options)
        return
    _check_refresh(flags, copies=bool(source))
    with _failures(), ExitStack() as stack:
        optional = bool(only_reads) and not flags["refresh"]
        operation = "refresh" if flags["refresh"] else "import"
        cluster = _cluster(
            stack, address, database, operation, writes=not only_reads, optional=optional
        )
        if cluster:
            stack.callback(_print_warnings, cluster)
        nested = stores_nested(cluster)
        login = SourceLogin() if source else source_login(flags)
        external = stack.enter_context(
            ExternalSources(login, cluster, shows_values=sys.stderr.isatty())
        )
        found, saved = open_files(() if source else files, flags, options, nested, external)
        if cluster and cleans and not only_reads:
            _clean(cluster, flags["undo"])
        if source:
            _copy(stack, cluster, source, flags, nested)
        if found.is_empty:
            return
        plan = make_plan(
            found,
            saved,
            options,
            cluster,
            append=flags["append"],
            refreshes=flags["refresh"],
            save_to=flags["save_mapping"],
            asks_doubts=not flags["yes"],
        )
        stack.callback(_print_late_notes, plan)
        if flags["save_graph_type"]:
            save_graph_type(plan, cluster, flags["save_graph_type"])
        if cluster and flags["refresh"]:
            _refresh(cluster, plan, flags)
            return
        if flags["check_only"]:
            for path in found.scripts:
                check_script(path, flags["encoding"])
            report = check(plan.fitted_to(cluster).sources, cluster)
            _finish(report, flags["bad_tolerance"])
            if cluster and not flags["skip_existing"]:
                report.overlaps.refuse_partial(cluster)
        if cluster and not only_reads:
            _run(cluster, plan, flags)


def _follow(
    files: tuple[Any, ...],
    address: str,
    database: str | None,
    flags: dict[str, Any],
    options: MappingOptions,
) -> None:
    with _failures(), ExitStack() as stack:
        # A slot must be removable when its graph is gone.
        optional = flags["unfollow"] and bool(flags["slot"])
        connect = partial(
            _cluster, stack, address, database, "follow", writes=True, optional=optional
        )
        follow(connect, files, flags, options)


@contextmanager
def _failures() -> Iterator[None]:
    try:
        yield
    except (FileProblem, ImportStopped, OSError) as error:
        raise Failed(str(error)) from None
    except (Neo4jError, DriverError) as error:
        raise Failed(message_of(error)) from None


def _options(flags: dict[str, Any]) -> MappingOptions:
    given = {field.name: flags[field.name] for field in fields(MappingOptions)}
    try:
        return MappingOptions(**{name: value for name, value in given.items() if value}).checked()
    except ValueError as error:
        raise click.UsageError(str(error)) from None


def _source_address(
    files: tuple[Any, ...], flags: dict[str, Any], options: MappingOptions
) -> ClusterAddress | None:
    """Return the database to copy, if the arguments name one."""
    addresses = [given for given in files if isinstance(given, ClusterAddress)]
    of_files = ("nodes", "relationships", "mapping", "save_mapping", "save_graph_type")
    if addresses and (
        len(files) > 1 or options != MappingOptions() or any(map(flags.get, of_files))
    ):
        raise click.UsageError(
            "Copying a database cannot be combined with files, or with flags for files."
        )
    may_log_in = any(isinstance(given, SourceAddress) for given in files) or any(
        map(flags.get, of_files)
    )
    has_unused_password = flags["source_password_file"] and not may_log_in
    if not addresses and (flags["source_database"] or has_unused_password):
        raise click.UsageError("Name the database to copy, such as neo4j://old-host.")
    return addresses[0] if addresses else None


def _cluster(
    stack: ExitStack,
    address: str,
    database: str | None,
    operation: str,
    *,
    writes: bool,
    optional: bool,
) -> Cluster | None:
    try:
        driver = stack.enter_context(connected(served(address, writes=writes)))
        return Cluster(driver, database, operation)
    except Failed:
        if not optional:
            raise
    click.echo(f"note: {address} cannot be reached, so the graph is assumed to be empty", err=True)
    return None


def _print_late_notes(plan: ImportPlan) -> None:
    for note in plan.late_notes():
        click.echo(f"note: {note}", err=True)


def _print_warnings(cluster: Cluster) -> None:
    for line in cluster.warnings:
        click.echo(line, err=True)


def _run(cluster: Cluster, plan: ImportPlan, flags: dict[str, Any]) -> None:
    ask = (lambda plan: None) if flags["yes"] else confirm
    tolerance = flags["bad_tolerance"]
    with carried_out(
        cluster,
        plan,
        rows_bar,
        skipped_max=tolerance,
        skips_existing=flags["skip_existing"],
        confirm=ask,
    ) as report:
        _finish(report, tolerance)


def _check_refresh(flags: dict[str, Any], *, copies: bool) -> None:
    if not flags["refresh"]:
        has_switch = flags["skip_missing_nodes"] or flags["keep_nodes"]
        if has_switch or flags["max_removed"] != REMOVED_FRACTION_MAX:
            raise click.UsageError(
                "--keep-nodes, --max-removed and --skip-missing-nodes need --refresh."
            )
    elif copies:
        raise click.UsageError(
            "--refresh works only with tables, not with a running graph database as the source."
        )
    elif flags["save_graph_type"]:
        raise click.UsageError("--refresh cannot be combined with --save-graph-type.")
    elif any(flags[name] for name in ("append", "skip_existing", "save_mapping", "bad_tolerance")):
        raise click.UsageError(
            "--refresh cannot be combined with --append, --skip-existing, --save-mapping or "
            "--bad-tolerance."
        )


def _refresh(cluster: Cluster, plan: ImportPlan, flags: dict[str, Any]) -> None:
    options = RefreshOptions(
        flags["check_only"],
        flags["max_removed"],
        flags["skip_missing_nodes"],
        flags["keep_nodes"],
        has_flags=True,
    )
    if not (flags["yes"] or options.dry_run):
        confirm(plan)
    with rows_bar(plan.row_count) as progress:
        summary = refresh_plan(cluster, plan, options, progress)
    click.echo(str(summary))
    if summary.problems:
        raise click.exceptions.Exit(NOT_DONE_STATUS)


def _copy(
    stack: ExitStack,
    cluster: Cluster | None,
    source: ClusterAddress,
    flags: dict[str, Any],
    nested: bool,
) -> None:
    """Copy a running database into ``cluster``. In a dry run, ``cluster`` may be None."""
    existing = _check_target(cluster, source, flags) if cluster else SourceSchema()
    graph, wanted = read_source(stack, source, flags, nested)
    schema = missing_schema(wanted, existing, nested)
    if schema.problems:
        click.echo("\n  ".join(["This cannot be copied:", *schema.problems]), err=True)
    if flags["check_only"] or cluster is None:
        _finish(check([graph], None), flags["bad_tolerance"])
    elif not schema.problems or flags["yes"] or _copies_rest():
        _write_copy(cluster, graph, schema, str(source), flags["bad_tolerance"])
    else:
        raise Failed(
            "nothing was imported, because parts of the source's schema are not supported. --yes "
            "copies everything that is supported"
        )
    if schema.problems:
        raise click.exceptions.Exit(NOT_DONE_STATUS)


def _copies_rest() -> bool:
    return has_terminal() and click.confirm("Copy all the rest?", err=True)


def _check_target(cluster: Cluster, source: ClusterAddress, flags: dict[str, Any]) -> SourceSchema:
    """Return the cluster's schema. Raises ``Failed`` if the copy should not go there."""
    try:
        cluster.run(f"EXPLAIN CALL {CREATE_ROWS}(null) YIELD first RETURN first", {})
    except Neo4jError as error:
        if ".Security." in (error.code or ""):
            raise
        raise Failed(
            "nothing was imported: --address must name the Rayft server that receives the copy"
        ) from None
    cut_off = unfinished(cluster)
    goes_on(cluster, [name for name, files in cut_off.items() if files == str(source)])
    if not (cut_off or flags["append"]) and cluster.run("MATCH (n) RETURN 1 LIMIT 1", {}):
        raise Failed(
            "nothing was imported: the graph is not empty, and a copy does not merge with "
            "existing nodes. --append adds the copy anyway"
        )
    return read_schema(cluster.records)


def _write_copy(
    cluster: Cluster, graph: SourceGraph, schema: SourceSchema, source: str, skipped_max: int | None
) -> None:
    name = graph.digest.hexdigest()[:24]
    if unfinished(cluster).keys() - {name}:
        raise Failed(
            f"{source} has changed since its copy was interrupted, so the copy cannot resume. Add "
            "--undo to delete what was imported and begin again"
        )
    # The rows obey the source's constraints, so only those of the target can refuse one.
    if not unfinished(cluster) and read_constraints(cluster):
        check([graph], cluster).refuse_bad_rows(skipped_max)
    # Create constraints first, so that they check the imported rows. Create indexes last, because
    # building one from all rows is faster.
    refused = _create_all(cluster, schema.constraints)
    with rows_bar(graph.counts.total) as progress:
        importer = Importer(cluster, name, source, skipped_max=skipped_max, progress=progress)
        report = import_rows(importer, [graph])
    copied = count_graph(lambda query: cluster.run(query, {}), id_at_start(cluster, name))
    refused += _create_all(cluster, schema.indexes)
    differences = graph.counts.differences(copied)
    for what, there, here in differences[:SHOWN_MAX]:
        click.echo(f"The counts differ: {there:,} {what} in the source, {here:,} here", err=True)
    if not differences:
        click.echo("The counts of all labels and types equal those of the source")
    created = len(schema.constraints) + len(schema.indexes) - refused
    click.echo(f"{created:,} indexes and constraints")
    try:
        _finish(report, skipped_max)
    finally:
        importer.forget()
    if differences or refused:
        raise click.exceptions.Exit(NOT_DONE_STATUS)


def _create_all(cluster: Cluster, statements: Sequence[str]) -> int:
    """Run schema statements, and return how many failed, such as on data that violates them."""
    refused = 0
    for statement in statements:
        try:
            cluster.run(statement, {}, uuid4().hex)
        except Neo4jError as error:
            if ".Security." in (error.code or ""):
                raise
            click.echo(f"{statement} has failed: {error.message}", err=True)
            refused += 1
    return refused


def _finish(report: ImportReport, tolerance: int | None) -> None:
    """Print the import's report. Raises ``Exit`` for problems that ``tolerance`` does not cover."""
    for line in report.summary():
        click.echo(line)
    if problems := report.problems():
        click.echo("\n".join(problems), err=True)
    if report.exceeds(tolerance or 0):
        raise click.exceptions.Exit(NOT_DONE_STATUS)


def _clean(cluster: Cluster, undo: bool) -> None:
    """Undo or forget the imports that were interrupted."""
    names = "; ".join(unfinished(cluster).values()) or "no import was interrupted"
    if not undo:
        forget_all(cluster)
        click.echo(f"{names}: forgotten")
        return
    undone = undo_all(cluster)
    if undone.nodes or not undone.scripts:
        click.echo(f"{names}: deleted {undone.nodes:,} nodes, and the imported relationships")
    if undone.updated:
        click.echo(f"{undone.updated:,} rows had updated existing data; those changes stay")
    if undone.scripts:
        done = "; ".join(
            f"{count:,} statements of {name}" for name, count in undone.scripts.items()
        )
        raise Failed(
            f"a script cannot be undone: {done} are committed, and stay. Run its command again to "
            "continue, or rayft import --forget to abandon it"
        )
