"""``ExternalSources``: the entry point for an import's sources that are not plain local files.

It dispatches to the readers of SQL databases (``sql_tables.py``), of Delta Lake and Iceberg tables
(``lakes.py``), and of S3 and the web (``downloads.py``). Each source is first copied to temporary
files, which this object owns and deletes. If a schema migration interrupts the copy of a database,
the copy begins again.
"""

import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final, Self

from rayft.client.job_handle import JobHandle
from rayft.transfer.entities import FileProblem
from rayft.transfer.loads import ImportStopped
from rayft.transfer.mapping.earlier_imports import recognize_tables
from rayft.transfer.sources.address import SourceAddress, SourceLogin, reading
from rayft.transfer.sources.catalog import Relation
from rayft.transfer.sources.downloads import Downloads
from rayft.transfer.sources.lakes import LakeReader, current_metadata
from rayft.transfer.sources.mysql import MysqlConnection
from rayft.transfer.sources.postgresql import PostgresConnection
from rayft.transfer.sources.spool import Spool
from rayft.transfer.sources.sql_tables import (
    SourceChanged,
    SourceTables,
    SqlConnection,
    TableRequest,
    sql_tables,
)
from rayft.transfer.tables.lake_folders import (
    DELTA,
    ICEBERG,
    ICEBERG_METADATA,
    lake_format,
)
from rayft.transfer.tables.table import Table

# How long a copy begins again while migrations get in its way, and its pause before each attempt.
_CHANGING_SECONDS_MAX: Final = 60.0
_RETRY_SECONDS: Final = 0.5


class ExternalSources:
    """Opens databases, lake tables and remote files. Leaving its ``with`` block deletes the copies.

    This class is used only on clients. It is not available for uploads to a server, because the
    metadata of a lake table can name any file or URL. Methods raise ``FileProblem``. Their
    argument ``nested`` says whether the target database stores maps and nested lists.
    """

    def __init__(
        self, login: SourceLogin, database: JobHandle | None = None, *, shows_values: bool = True
    ) -> None:
        """Prepare for one import.

        ``database``, the target, is read only for its names of tables.

        ``shows_values`` says whether the tables' notes may quote a value as an example.
        """
        self._login = login
        self._database = database
        self.downloads = Downloads()
        self.spool = Spool(shows_values=shows_values)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, FileProblem | ImportStopped):
            error.args = (self.downloads.shown(str(error)),)
        self.downloads.close()
        self.spool.close()

    def show_addresses(self, table: Table) -> None:
        """Let messages and mappings name a downloaded table by its address."""
        shown = self.downloads.shown
        table.location = self.downloads.location_of(table)
        table.origin = shown(table.origin)
        table.ends = tuple(replace(end, table=shown(end.table)) for end in table.ends)
        table.addresses = {str(path): shown(str(path)) for path in table.paths}
        table.sources = [s if shown(str(s)) == str(s) else shown(str(s)) for s in table.sources]

    def tables_at(
        self, address: SourceAddress, request: TableRequest, nested: bool
    ) -> SourceTables:
        """Read tables from a SQL database, or one table from an Iceberg catalog."""
        if not address.is_database:
            table = LakeReader(self.spool, nested).iceberg_in_catalog(address)
            table.sources = [str(address)]
            return SourceTables([table])
        address = address.with_login(self._login)
        deadline = time.monotonic() + _CHANGING_SECONDS_MAX
        # The spool's digest names the import, so it must not include the rows of failed attempts.
        digest = self.spool.digest.copy()
        while True:
            try:
                return self.copy_tables(address, request, nested)
            except SourceChanged as change:
                if time.monotonic() > deadline:
                    raise FileProblem(
                        f"{address} cannot be read: {change}, and that has gone on for "
                        f"{_CHANGING_SECONDS_MAX:.0f} s. Try again after the migration. Nothing "
                        "was written"
                    ) from None
            self.spool.digest = digest.copy()
            time.sleep(_RETRY_SECONDS)

    def copy_tables(
        self, address: SourceAddress, request: TableRequest, nested: bool
    ) -> SourceTables:
        """Make one attempt to copy tables of a SQL database. Raises ``SourceChanged``."""
        with reading(str(address), address):
            connection = self.connect(address)
        try:
            return sql_tables(connection, address, request, self.spool, nested, self.recognize)
        finally:
            with reading(str(address), address):
                connection.close()

    def recognize(self, catalog: Sequence[Relation], chosen: Sequence[Relation]) -> None:
        """Give the relations the labels and types under which earlier imports have stored them."""
        recognize_tables(self._database, catalog, chosen)

    def connect(self, address: SourceAddress) -> SqlConnection:
        return (
            MysqlConnection(address) if address.scheme == "mysql" else PostgresConnection(address)
        )

    def lake_table(self, path: Path, nested: bool) -> Table | None:
        """Read a Delta Lake or Iceberg table from its folder, or from an Iceberg metadata file.

        Returns None for any other path.
        """
        is_metadata = (
            ICEBERG_METADATA.fullmatch(path.name) and path.resolve().parent.name == "metadata"
        )
        if not is_metadata and lake_format(path) not in (DELTA, ICEBERG):
            return None
        folder = path.resolve().parents[1] if is_metadata else path.resolve()
        reader = LakeReader(self.spool, nested)
        location = self.downloads.shown(str(folder))
        if lake_format(path) == DELTA:
            table = reader.delta(folder.name, location)
        else:
            file, notes = (path.resolve(), []) if is_metadata else current_metadata(folder)
            table = reader.iceberg(folder.name, location, self.downloads.shown(str(file)))
            table.notes += notes
        table.origin = str(path)
        table.sources = [path]
        return table
