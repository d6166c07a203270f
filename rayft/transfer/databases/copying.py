"""Copies a running Neo4j, Memgraph or Rayft database, with its indexes and constraints.

``copy_database`` first reads the whole graph into a temporary file (``source_graph.py``), and the
schema as statements (``source_schema.py``). It reports what cannot be copied before it writes
anything. It then creates the constraints, imports the graph, creates the indexes, and compares the
counts of both databases.

The source has a login of its own, so the target's password is never sent to it.
"""

from collections.abc import Sequence
from contextlib import ExitStack
from uuid import uuid4

from rayft.client.base_handle import BaseHandle
from rayft.client.cluster_address import ClusterAddress
from rayft.client.errors import QueryError
from rayft.client.job_handle import JobHandle
from rayft.option_spelling import option
from rayft.tool_output import ToolOutput
from rayft.transfer.databases.automation import omitted_automation, other_databases
from rayft.transfer.databases.bolt_source import opened_source, reading
from rayft.transfer.databases.source_graph import SourceGraph, count_graph
from rayft.transfer.databases.source_schema import SourceSchema, missing_schema, read_schema
from rayft.transfer.entities import FileProblem
from rayft.transfer.file_import import show_report
from rayft.transfer.import_options import ImportOptions
from rayft.transfer.importer import SHOWN_MAX, Importer, ImportReport, check
from rayft.transfer.keyed_rows import KeyedRows
from rayft.transfer.loads import begin_load
from rayft.transfer.plan import goes_on, import_rows
from rayft.transfer.sources.address import PASSWORD_VARIABLE
from rayft.transfer.target_graph import stores_nested
from rayft.transfer.unfinished import first_imported_id, unfinished


def copy_database(
    target: JobHandle | None, source: ClusterAddress, options: ImportOptions, output: ToolOutput
) -> tuple[ImportReport, bool]:
    """Copy a database, and return the report, and whether its schema and counts are complete.

    Without a ``target``, the source is only read and checked.
    """
    nested = stores_nested(target)  # whether the target's properties may be maps and nested lists
    existing = _check_target(target, str(source), options) if target else SourceSchema()
    with ExitStack() as files:
        graph, wanted = _read_source(files, source, target, options, nested, output)
        schema = missing_schema(wanted, existing, nested)
        if schema.problems:
            output.warn("\n  ".join(["This cannot be copied:", *schema.problems]))
        if options.dry_run or target is None:
            report = check(KeyedRows([graph]), None)
            show_report(report, output)
            return report, not schema.problems
        if schema.problems and not (
            options.yes or output.agrees("Copy all the rest?", default=False)
        ):
            raise FileProblem(
                "nothing was imported, because parts of the source's schema are not supported. "
                f"{option('yes', True)} copies everything that is supported"
            )
        return _write_target(target, graph, schema, str(source), options.bad_tolerance, output)


def _check_target(target: JobHandle, source: str, options: ImportOptions) -> SourceSchema:
    """Return the target's schema. Raises ``FileProblem`` if the copy should not go there."""
    interrupted = unfinished(target)
    # This raises if an import of anything else was interrupted.
    goes_on(target, [name for name, files in interrupted.items() if files == source])
    if not (interrupted or options.append) and target.run("MATCH (n) RETURN 1 LIMIT 1", {}):
        raise FileProblem(
            "nothing was imported: the graph is not empty, and a copy does not merge with "
            f"existing nodes. {option('append', True)} adds the copy anyway"
        )
    return read_schema(lambda text: target.db.query(text).data())


def _read_source(
    files: ExitStack,
    source: ClusterAddress,
    target: JobHandle | None,
    options: ImportOptions,
    nested: bool,
    output: ToolOutput,
) -> tuple[SourceGraph, SourceSchema]:
    """Read a database into temporary files. The schema's problems include those of the graph."""
    database = options.source_database or None
    login = (options.login.user, options.login.password) if options.login.user else None
    remedy = (
        f"Use {option('source-username')} with a password, such as in the variable "
        f"{PASSWORD_VARIABLE}"
    )
    try:
        with opened_source(source, login, remedy) as opened:
            in_system = reading(opened, "system")
            if not database:
                for note in other_databases(in_system, "copied", option("source-database")):
                    output.note(f"note: {note}")
            graph = files.enter_context(SourceGraph(opened, database, nested))
            schema = read_schema(reading(opened, database), nested)
            if isinstance(opened, BaseHandle):
                in_target = (lambda text: target.db.query(text).data()) if target else None
                schema.problems += omitted_automation(reading(opened, database), in_target)
            with output.rows_bar(graph.counts.total) as progress:
                schema.problems += graph.read(progress)
    except FileProblem as problem:
        raise FileProblem(f"{str(problem).rstrip('.')}. Nothing was imported.") from None
    return graph, schema


def _write_target(
    target: JobHandle,
    graph: SourceGraph,
    schema: SourceSchema,
    source: str,
    skipped_max: int | None,
    output: ToolOutput,
) -> tuple[ImportReport, bool]:
    """Write the schema and the graph, or resume that, and return what ``copy_database`` does."""
    # The import is named by a digest of the rows, so it resumes only if the source is unchanged.
    name = graph.digest.hexdigest()[:24]
    if unfinished(target).keys() - {name}:
        raise FileProblem(
            f"{source} has changed since its copy was interrupted, so the copy cannot resume. Add "
            f"{option('undo', True)} to delete what was imported and begin again"
        )
    if not unfinished(target):  # a resumed copy has passed this dry run already
        check(KeyedRows([graph]), target).refuse_bad_rows(skipped_max)
    begin_load(target, source, (), name)
    # Create constraints first, so that they check the imported rows. Create indexes last, because
    # building one from all rows is faster.
    refused = _create_all(target, schema.constraints, output)
    with output.rows_bar(graph.counts.total) as progress:
        importer = Importer(target, name, source, skipped_max=skipped_max, progress=progress)
        report = import_rows(importer, KeyedRows([graph]))
    # Count only what this copy has created, since the target may have had nodes before.
    copied = count_graph(lambda query: target.run(query, {}), first_imported_id(target))
    refused += _create_all(target, schema.indexes, output)
    differences = graph.counts.differences(copied)
    for what, there, here in differences[:SHOWN_MAX]:
        output.warn(f"The counts differ: {there:,} {what} in the source, {here:,} here")
    if not differences:
        output.say("The counts of all labels and types equal those of the source")
    created = len(schema.constraints) + len(schema.indexes) - refused
    output.say(f"{created:,} indexes and constraints")
    try:
        show_report(report, output)
    finally:
        importer.forget()
    return report, not (differences or refused or schema.problems)


def _create_all(target: JobHandle, statements: Sequence[str], output: ToolOutput) -> int:
    """Run schema statements, and return how many failed, such as on data that violates them."""
    refused = 0
    for statement in statements:
        try:
            target.run(statement, {}, uuid4().hex)
        except QueryError as error:
            if ".Security." in error.code:
                raise
            output.warn(f"{statement} has failed: {error.message}")
            refused += 1
    return refused
