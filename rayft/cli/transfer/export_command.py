"""``rayft export``: the graph, or the rows of a query, as files.

Exit status: 0 done; 1 not done; 2 called wrongly. A file or folder that is not complete is removed.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import click
import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from rayft.cli.command_client import (
    Failed,
    connected,
    credentials,
    database_option,
    directory_as_address,
    note_other_databases,
    served,
)
from rayft.cli.subcommand import Subcommand
from rayft.cli.transfer.rows_bar import rows_bar
from rayft.client.public_names import RayftError, Result, connect
from rayft.client.transaction import Transaction
from rayft.transfer.databases.automation import omission_notes
from rayft.transfer.entities import FileProblem
from rayft.transfer.export_files import (
    ENDINGS,
    form_of,
    replacing,
    write_graph,
)
from rayft.transfer.exporter import ExportReader, one_state
from rayft.transfer.row_files import write_batches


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
    form = form or form_of(target)
    if not form:
        known = " ".join(ENDINGS)
        raise click.UsageError(
            f"{target.suffix.lower()} is not a known file extension; use {known}, or --format"
        )
    if str(target) == "-" and not query and form in ("csv", "parquet"):
        raise click.UsageError(
            f"a graph exported as {form} needs a folder; to write to standard output (-), use "
            "--format jsonl"
        )
    address = served(address, writes=False)
    with connected(address) as driver:
        if not database and not query:
            note_other_databases(driver, "exported", "--database")
        try:
            with _new(target, force) as new:
                if query:
                    said = f"{_write_result(address, database, query, form, new, raw):,} rows"
                else:
                    _note_omissions(driver, database)
                    with _graph_reader(driver, address, database) as reader:
                        said = _write_graph(reader, form, new, raw)
        except (FileProblem, RayftError) as error:
            raise Failed(f"{str(error).rstrip('.')}. Nothing was exported.") from None
        except Neo4jError as error:
            raise Failed(f"{str(error.message).rstrip('.')}. Nothing was exported.") from None
        except DriverError as error:
            raise Failed(f"the connection was lost ({error}). Nothing was exported.") from None
    if str(target) != "-":
        click.echo(f"{target}: {said}")


@contextmanager
def _reading(address: str, database: str | None) -> Iterator[Transaction]:
    with (
        connect(address, auth=credentials(), database=database) as db,
        db.transaction(read=True) as transaction,
    ):
        yield transaction


@contextmanager
def _graph_reader(
    driver: neo4j.Driver, address: str, database: str | None
) -> Iterator[ExportReader]:
    """Yield a reader of the graph at one moment.

    A Rayft server is read through our Python handle, as in ``Database.export``. Other servers are
    read through the driver.
    """
    if "Rayft" in driver.get_server_info().agent:
        with _reading(address, database) as own:
            yield ExportReader(own, Result._column_batches)
    else:
        with one_state(driver, database) as foreign:
            yield ExportReader(foreign)


def _note_omissions(driver: neo4j.Driver, database: str | None) -> None:
    if "Rayft" in driver.get_server_info().agent:
        with driver.session(database=database, default_access_mode=neo4j.READ_ACCESS) as session:
            for note in omission_notes(lambda text: session.run(text).data()):
                click.echo(f"note: {note}", err=True)


def _write_result(
    address: str, database: str | None, query: str, form: str, path: Path, raw: bool
) -> int:
    """Write a query's rows. Uses our Python handle, since Neo4j's driver cannot fetch columns."""
    with _reading(address, database) as transaction:
        result = transaction.query(query)
        return write_batches(path, form, result.keys(), result._column_batches(), raw=raw)


def _write_graph(reader: ExportReader, form: str, path: Path, raw: bool) -> str:
    with rows_bar(reader.nodes + reader.relationships) as progress:
        notes = write_graph(reader, form, path, raw, progress)
    for note in notes:
        click.echo(f"note: {note}", err=True)
    return f"{reader.nodes:,} nodes and {reader.relationships:,} relationships"


@contextmanager
def _new(target: Path, force: bool) -> Iterator[Path]:
    """Yield the path to write to, which is a temporary one unless it is standard output."""
    if str(target) == "-":
        yield target
        return
    try:
        with replacing(target, force, "add --force", force=force) as new:
            yield new
    except OSError as error:
        raise Failed(
            f"{target} cannot be written: {error}" if error.errno else str(error)
        ) from None
