"""Exports the graph or a query's rows to files, using the writers of ``rayft export``."""

from __future__ import annotations

import os
import warnings
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from rayft.client.bulk.progress import notebook_progress
from rayft.client.handle_result import Result
from rayft.client.query_runner import QueryOptions, QueryRunner
from rayft.client.transaction import Transaction
from rayft.frames.frame import FrameError
from rayft.transfer.databases.automation import omission_notes
from rayft.transfer.entities import FileProblem
from rayft.transfer.export_files import (
    ENDINGS,
    form_of,
    replacing,
    write_graph,
)
from rayft.transfer.exporter import ExportReader
from rayft.transfer.row_files import write_batches


def export(
    runner: QueryRunner,
    path: str | os.PathLike[str],
    query: str | None,
    parameters: Mapping[str, Any],
    form: str | None,
    raw: bool,
    replace: bool,
) -> dict[str, int]:
    """Write the files for ``Database.export``, and return the counts of their contents."""
    target = Path(os.path.abspath(Path(path).expanduser()))
    form = form or form_of(target)
    if form is None or form not in ENDINGS.values():
        forms = ", ".join(sorted(set(ENDINGS.values())))
        raise ValueError(f"the file extension, or the argument format, must be one of {forms}")
    try:
        with (
            replacing(target, replace, "pass replace=True") as new,
            Transaction._made(runner, QueryOptions(read=True)) as transaction,
        ):
            if query is not None:
                result = transaction.query(query, parameters)
                batches = result._column_batches()
                return {"rows": write_batches(new, form, result.keys(), batches, raw=raw)}
            reader = ExportReader(transaction, Result._column_batches)
            with notebook_progress(reader.nodes + reader.relationships) as progress:
                notes = write_graph(reader, form, new, raw, progress)
    except FileProblem as error:
        raise FrameError(f"{str(error).rstrip('.')}. Nothing was exported.") from None

    def read(text: str) -> list[dict[str, Any]]:
        with Transaction._made(runner, QueryOptions(read=True)) as own:
            return own.query(text).data()

    if notes := [*notes, *omission_notes(read)]:
        warnings.warn("\n".join(notes), stacklevel=3)
    return {"nodes": reader.nodes, "relationships": reader.relationships}
