"""One export, from its options to its files, for the command and for the handle."""

from collections.abc import Mapping
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import neo4j

from rayft.client.handle_result import Result
from rayft.client.transaction import Transaction
from rayft.option_spelling import option
from rayft.tool_output import ToolOutput
from rayft.transfer.databases.automation import omitted_automation
from rayft.transfer.databases.exported_denials import ExportedDenials, denials_of
from rayft.transfer.export_files import ENDINGS, replacing, write_graph
from rayft.transfer.exporter import ExportReader
from rayft.transfer.row_files import write_batches

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle


@dataclass(frozen=True, slots=True)
class ExportOptions:
    """The options of ``rayft export`` and of ``Database.export``."""

    target: Path  # - stands for standard output
    query: str | None = None  # exports its rows instead of the graph
    parameters: Mapping[str, Any] = field(default_factory=dict)
    format: str | None = None  # by default, it follows the target's extension
    raw: bool = False  # in CSV, text that a spreadsheet would run as a formula is not escaped
    replace: bool = False  # a file, or the folder of an earlier export, is replaced
    force: bool = False  # with ``replace``: so is a folder with other files

    @property
    def form(self) -> str:
        """The format, which is CSV for a folder; empty if it is unknown."""
        ending = self.target.suffix.lower()
        is_folder = not ending or self.target.is_dir()
        return self.format or ENDINGS.get(ending, "csv" if is_folder else "")

    def validate(self) -> None:
        """Raise ``ValueError`` if the format is unknown, or does not fit the target."""
        if self.form not in ENDINGS.values():
            forms = ", ".join(sorted(set(ENDINGS.values())))
            raise ValueError(
                f"{self.format or self.target.suffix.lower()} is not a known file extension or "
                f"format. The extension, or the value of {option('format')}, must be one of "
                f"{forms}"
            )
        if self.query is None and self.form == "xlsx":
            raise ValueError("a workbook holds the rows of a query, and not a graph; give a query")
        if str(self.target) == "-" and self.query is None and self.form in ("csv", "parquet"):
            raise ValueError(
                f"a graph exported as {self.form} needs a folder; to write to standard output "
                f"(-), use {option('format', 'jsonl')}"
            )


def export_database(db: BaseHandle, options: ExportOptions, output: ToolOutput) -> dict[str, int]:
    """Write the files, and return the counts of their contents.

    Raises ``FileProblem``, ``OSError`` and the handle's errors, and has then replaced nothing.
    """
    db = db.independent()
    if options.query is not None:
        with _new(options) as new, db.transaction(read=True) as transaction:
            result = transaction.query(options.query, options.parameters)
            batches = result._column_batches()
            count = write_batches(new, options.form, result.keys(), batches, raw=options.raw)
            return {"rows": count}

    def query(text: str) -> list[dict[str, Any]]:
        return db.query(text, read=True).data()

    omitted = omitted_automation(query)
    denials = denials_of(query)
    with db.transaction(read=True) as transaction:
        return export_graph(transaction, options, output, omitted, denials)


def export_graph(
    transaction: Transaction | neo4j.Transaction,
    options: ExportOptions,
    output: ToolOutput,
    omitted: list[str],
    denials: ExportedDenials | None = None,
) -> dict[str, int]:
    """Write the graph that a transaction sees. ``omitted`` describes what the export lacks."""
    with _new(options) as new:
        is_own = isinstance(transaction, Transaction)
        reader = ExportReader(transaction, Result._column_batches if is_own else None)
        with output.rows_bar(reader.nodes + reader.relationships) as progress:
            notes = [*write_graph(reader, options.form, new, options.raw, progress, denials)]
    notes += (f"the export does not include {text}" for text in omitted)
    if notes:
        output.warn("\n".join(f"note: {note}" for note in notes))
    return {"nodes": reader.nodes, "relationships": reader.relationships}


def _new(options: ExportOptions) -> AbstractContextManager[Path]:
    """Give the path to write to, which is a temporary one unless it is standard output."""
    if str(options.target) == "-":
        return nullcontext(options.target)
    return replacing(options.target, options.replace, force=options.force)
