"""``rayft export``: the graph, or the rows of a query, as files.

Exit status: 0 done; 1 not done; 2 called wrongly. A file or folder that is not complete is removed.
"""

from pathlib import Path

import click

from rayft.actors.base.errors import RayftError
from rayft.cli.command_client import (
    Failed,
    NoAnswer,
    OtherProduct,
    connected,
    credentials,
    database_option,
    directory_as_address,
)
from rayft.cli.subcommand import Subcommand
from rayft.cli.terminal import Terminal
from rayft.client.bolt_connection import NotBolt
from rayft.client.cluster_address import ClusterAddress
from rayft.transfer.databases.automation import other_databases
from rayft.transfer.databases.bolt_source import one_state, other_product, reading
from rayft.transfer.databases.source_schema import Query
from rayft.transfer.entities import FileProblem
from rayft.transfer.export_files import ENDINGS
from rayft.transfer.exporting import ExportOptions, export_database, export_graph


@click.command(cls=Subcommand, rewrite=directory_as_address)
@click.argument("target", type=click.Path(path_type=Path))
@click.option(
    "--format",
    "form",
    type=click.Choice(sorted(set(ENDINGS.values()))),
    help=("File format. By default it follows the extension of TARGET; a folder gets CSV."),
)
@click.option("--query", metavar="CYPHER", help="Export the rows of this query, not the graph.")
@click.option(
    "--raw",
    is_flag=True,
    help="CSV: do not escape text that a spreadsheet would run as a formula.",
)
@click.option(
    "--force",
    is_flag=True,
    help="Replace TARGET and all its contents. A database's data directory is never replaced.",
)
@database_option
def export(
    target: Path,
    form: str | None,
    query: str | None,
    raw: bool,
    force: bool,
    address: str,
    database: str | None,
) -> None:
    """Write the graph of a running cluster to TARGET, while it stays online.

    The export is a consistent snapshot of the graph. TARGET is a folder for CSV and Parquet, a file
    for the other formats, and - for standard output.

    \b
    rayft export graph/                  CSV for rayft import and neo4j-admin
    rayft export graph.jsonl             JSON Lines: all types of values, in one file
    rayft export graph.cypher            a script for any database with Cypher
    rayft export people.csv --query 'MATCH (p:Person) RETURN p.name, p.born'
    """
    options = ExportOptions(target, query or None, {}, form, raw, replace=force, force=force)
    try:
        options.validate()
    except ValueError as error:
        raise click.UsageError(str(error)) from None
    try:
        counts = _export(address, database or None, options, Terminal())
    except FileProblem as error:
        raise Failed(f"{str(error).rstrip('.')}. Nothing was exported.") from None
    except OSError as error:
        if str(target) == "-":
            raise
        raise Failed(
            f"{target} cannot be written: {error}" if error.errno else str(error)
        ) from None
    if str(target) != "-":
        click.echo(f"{target}: {' and '.join(f'{n:,} {what}' for what, n in counts.items())}")


def _export(
    address: str, database: str | None, options: ExportOptions, output: Terminal
) -> dict[str, int]:
    def note_others(query: Query) -> None:
        if not database:
            for note in other_databases(query, "exported", "--database"):
                output.note(f"note: {note}")

    try:
        with connected(address, waits=True, any_product=bool(options.query)) as db:
            try:
                if not options.query:
                    note_others(reading(db, "system"))
                return export_database(db.use(database), options, output)
            except RayftError as error:
                raise FileProblem(str(error)) from None
    except (NoAnswer, OtherProduct) as error:
        # Neo4j 4 speaks none of the handle's versions of Bolt.
        if options.query or not (
            isinstance(error, OtherProduct) or isinstance(error.__cause__, NotBolt)
        ):
            raise
    remedy = "Use --username with --password_file"
    with other_product(ClusterAddress.parse(address), credentials(), remedy) as driver:
        note_others(reading(driver, "system"))
        with one_state(driver, database) as transaction:
            return export_graph(transaction, options, output, [])
