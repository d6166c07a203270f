"""Reads the current rows of Delta Lake and Iceberg tables, for an import.

The optional packages deltalake and pyiceberg resolve a table's metadata, and yield its rows as
Arrow batches. ``LakeReader`` copies those into the import's temporary file (``spool.py``).
"""

import os
from collections.abc import Iterable
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from rayft.frames.extras import arrow
from rayft.transfer.entities import FileProblem
from rayft.transfer.sources.address import SourceAddress, library, reading
from rayft.transfer.sources.cells import DECIMAL, SourceType
from rayft.transfer.sources.spool import Spool, SpooledTable
from rayft.transfer.tables.lake_folders import ICEBERG_METADATA
from rayft.transfer.tables.table import Table

# Make pyiceberg use s3fs, which finds the endpoint and login as for other S3 files, and contacts no
# other host to learn a bucket's region.
_ICEBERG_IO: Final = {"py-io-impl": "pyiceberg.io.fsspec.FsspecFileIO"}


class LakeReader:
    """Copies Delta Lake and Iceberg tables into a temporary file (``Spool``).

    Locations are paths or URLs. Methods raise ``FileProblem``.
    """

    def __init__(self, spool: Spool, nested: bool) -> None:
        self._spool = spool
        self._nested = nested  # whether the database stores maps; if not, structs become columns

    def delta(self, name: str, location: str) -> Table:
        """Copy the Delta Lake table at ``location``, and call it ``name``."""
        deltalake = library("deltalake", f"the Delta Lake table {location}", "deltalake")
        options = None
        endpoint = os.environ.get("AWS_ENDPOINT_URL_S3") or os.environ.get("AWS_ENDPOINT_URL")
        if endpoint and location.startswith("s3://"):
            is_plain = str(endpoint.startswith("http:")).lower()
            options = {"AWS_ENDPOINT_URL": endpoint, "AWS_ALLOW_HTTP": is_plain}
        with reading(f"the Delta Lake table {location}"):
            table = deltalake.DeltaTable(location, storage_options=options)
            # Unlike Arrow's data sets, this engine applies deletion vectors and renamed columns.
            # With one partition, it reads one file at a time.
            engine = deltalake.QueryBuilder({"datafusion.execution.target_partitions": "1"})
            rows = engine.register("t", table).execute("SELECT * FROM t")
            batches = arrow.RecordBatchReader.from_stream(rows)
            return self._copy_batches(name, location, batches.schema, batches)

    def iceberg(self, name: str, location: str, metadata_file: str) -> Table:
        """Copy the state of an Iceberg table that one metadata file describes."""
        with reading(f"the Iceberg table {location}"):
            io = _iceberg("io").load_file_io(_ICEBERG_IO)
            file = io.new_input(metadata_file)
            metadata = _iceberg("serializers").FromInputFile.table_metadata(file)
            catalog = _iceberg("catalog.noop").NoopCatalog(name)
            table = _iceberg("table").StaticTable((name,), metadata, metadata_file, io, catalog)
            return self._copy_iceberg(name, location, table)

    def iceberg_in_catalog(self, address: SourceAddress) -> Table:
        """Read ``iceberg://CATALOG/NAMESPACE.TABLE``. pyiceberg's configuration has the catalog."""
        identifier = address.path.strip("/")
        with reading(f"the Iceberg table {address}"):
            table = _iceberg("catalog").load_catalog(address.host).load_table(identifier)
            return self._copy_iceberg(identifier.rpartition(".")[2], str(address), table)

    def _copy_iceberg(self, name: str, origin: str, table: Any) -> Table:
        scan = table.scan()
        schema = table.schema()
        reader = _iceberg("io.pyarrow").ArrowScan(table.metadata, table.io, schema, scan.row_filter)
        # Scan one file at a time. Given all files, pyiceberg reads them into memory as fast as it
        # can.
        batches = (one for task in scan.plan_files() for one in reader.to_record_batches([task]))
        copied = self._copy_batches(name, origin, schema.as_arrow(), batches)
        key = schema.identifier_field_names()
        if key <= set(copied.header):
            copied.primary_key = tuple(column for column in copied.header if column in key)
        return copied

    def _copy_batches(self, name: str, origin: str, schema: Any, batches: Iterable[Any]) -> Table:
        # Cast Arrow's view types to plain ones, because a slice of a view retains the bytes of all
        # rows.
        plain = {arrow.string_view(): arrow.string(), arrow.binary_view(): arrow.binary()}
        schema = arrow.schema([(one.name, plain.get(one.type, one.type)) for one in schema])

        def flat(table: Any) -> Any:
            while not self._nested and any(map(arrow.types.is_struct, table.schema.types)):
                table = table.flatten()
            return table

        types = {
            one.name: SourceType(DECIMAL if arrow.types.is_decimal(one.type) else "")
            for one in flat(arrow.Table.from_batches([], schema)).schema
        }
        pieces = (flat(arrow.Table.from_batches([batch]).cast(schema)) for batch in batches)
        return SpooledTable(name, origin, types, pieces, self._spool, self._nested)


def _iceberg(module: str) -> ModuleType:
    return library(f"pyiceberg.{module}", "an Iceberg table", "pyiceberg")


def current_metadata(folder: Path) -> tuple[Path, list[str]]:
    """Find an Iceberg table's newest metadata file.

    Also returns a note for the user if that file may belong to a failed commit.
    """
    matches = (ICEBERG_METADATA.fullmatch(path.name) for path in (folder / "metadata").iterdir())
    versions = {match[0]: int(match[1]) for match in matches if match}
    highest = max(versions.values())
    newest = [name for name, version in versions.items() if version == highest]
    remedy = "name the current metadata file, or iceberg://CATALOG/NAMESPACE.TABLE"
    # A table that was dropped and created again has two metadata files of version 0.
    if len(newest) > 1 or list(versions.values()).count(0) > 1:
        raise FileProblem(
            f"the Iceberg table {folder} has conflicting metadata files, and only its catalog "
            f"knows which is current: {remedy}"
        )
    # A table without a catalog commits by renaming a file to v<N>.metadata.json. A file with any
    # other name may belong to a failed commit.
    note = f"{newest[0]} is read as its newest state. If a commit may have failed, {remedy}"
    return folder / "metadata" / newest[0], [] if newest[0].startswith("v") else [note]
