"""The methods of ``Database`` that read the schema, run scripts, and export the graph.

Each one calls its implementation: ``client/schema.py``, ``client/scripts.py`` or
``transfer/exporting.py``.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, cast

from rayft._lazy_modules import LazyModule
from rayft.client.awaitable_methods import awaitable
from rayft.client.handle_result import Result
from rayft.client.query_runner import QueryOptions, QueryRunner
from rayft.client.schema import Schema, read_schema
from rayft.client.statement_kinds import has_use_clause
from rayft.frames.frame import FrameError
from rayft.handle.program_output import ProgramOutput

if TYPE_CHECKING:
    from rayft.client import scripts
    from rayft.handle.database import Database
    from rayft.transfer import entities, exporting
else:
    entities = LazyModule("rayft.transfer.entities")
    exporting = LazyModule("rayft.transfer.exporting")
    scripts = LazyModule("rayft.client.scripts")


class GraphMethods:
    """The mixin of ``Database`` for reading the schema, exporting, and running scripts."""

    _runner: QueryRunner

    def schema(self) -> Schema:
        """Return the labels and relationship types with their properties, and the indexes.

        The schema is limited to the data that the user may see. Raises ``QueryError``.
        """
        return read_schema(lambda text: self._runner.run(text, {}, QueryOptions(read=True)).all())

    def run_script(
        self, script: str, parameters: Mapping[str, Any] | None = None, /, **more: Any
    ) -> Result:
        """Run statements that are separated by semicolons, and return the last one's result.

        Each statement is a transaction of its own, except those between ``:begin`` and ``:commit``
        (or ``BEGIN`` and ``COMMIT``). All statements get the parameters.

        Raises:
            QueryError: a statement failed; ``__notes__`` has its line. Earlier commits stay.
            ValueError: the script has no statement, an unsupported shell command, or a transaction
                that is never committed. Nothing was done.
        """
        return scripts.run_script(self._runner, script, {**(parameters or {}), **more})

    def export(
        self,
        path: str | os.PathLike[str],
        query: str | None = None,
        parameters: Mapping[str, Any] | None = None,
        *,
        format: str | None = None,
        raw: bool = False,
        replace: bool = False,
    ) -> dict[str, int]:
        """Write a snapshot of the graph, or the rows of a query, as ``rayft export`` does.

        ::

            db.export("shop.jsonl")
            db.export("people.csv", "MATCH (p:Person) RETURN p.name, p.born")

        Returns the numbers of ``nodes`` and ``relationships``, or of ``rows``. If it raises,
        nothing was written or replaced.

        Args:
            path: a file, or a folder for a graph as CSV or Parquet.
            query, parameters: a query that only reads, and its parameters.
            format: "csv", "cypher", "graphml", "jsonl", "parquet" or "xlsx". By default it follows
                the extension of ``path``, and a folder gets CSV.
            raw: in CSV, do not escape text that a spreadsheet would run as a formula.
            replace: replace a file, or the folder of an earlier export.

        Raises:
            FileExistsError: ``path`` already exists.
            FrameError: the data cannot be written in this format.
            QueryError, NotReachable: the data could not be read.
        """
        self._runner.check_read("An export", any_database=has_use_clause(query))
        target = Path(os.path.abspath(Path(path).expanduser()))
        options = exporting.ExportOptions(target, query, parameters or {}, format, raw, replace)
        output = ProgramOutput()
        try:
            options.validate()
            counts = exporting.export_database(cast("Database", self), options, output)
        except entities.FileProblem as error:
            raise FrameError(f"{str(error).rstrip('.')}. Nothing was exported.") from None
        output.issue_warnings(stacklevel=2)
        return counts

    aschema = awaitable(schema)
    arun_script = awaitable(run_script)
    aexport = awaitable(export)
