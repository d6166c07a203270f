"""The public records that ``import_nodes``, ``import_files`` and similar methods return.

They have a module of their own, so that the handle can export them without loading the code of
imports.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from html import escape


@dataclass(frozen=True, slots=True)
class ImportSummary:
    """The counts of an import from Python.

    ``matched`` counts the nodes and relationships that the graph had already; those that were found
    by a key have the new values now. ``rows_skipped`` counts rows whose start or end node was
    missing. ``REVERT DATABASE ... BETWEEN $before AND $after`` takes the import back, if the
    database keeps its past. These two bookmarks are None after a dry run.
    """

    nodes_created: int = 0
    relationships_created: int = 0
    matched: int = 0
    rows_skipped: int = 0
    before: str | None = field(default=None, repr=False, compare=False, kw_only=True)
    after: str | None = field(default=None, repr=False, compare=False, kw_only=True)


@dataclass(frozen=True, slots=True)
class FileImportSummary(ImportSummary):
    """An ``ImportSummary`` of files. ``rows_skipped`` counts all rows that were left out.

    ``report`` says what each table has become, what was guessed, and which rows were left out.
    Printing the summary shows it, and so does a notebook.

    If the source is PostgreSQL or MySQL, ``graph_type`` is the graph type that its catalog gives,
    as the text that follows ``ALTER CURRENT GRAPH TYPE SET``. It includes the database's other
    constraints.
    """

    report: str = field(default="", repr=False)
    graph_type: str = field(default="", repr=False)

    def __str__(self) -> str:
        return self.report

    def _repr_html_(self) -> str:
        return f"<pre>{escape(self.report)}</pre>"
