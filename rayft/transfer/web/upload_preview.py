"""Converts an import's plan, its questions and its changes to the JSON that the web UI shows.

``page/import/`` reads these values.
"""

from collections.abc import Iterator
from typing import Any, Final

from rayft.graph.cypher.syntax.literals import shown
from rayft.transfer.mapping.description import first_rows, headline
from rayft.transfer.mapping.mapped_table import MappedTable
from rayft.transfer.mapping.model import TableMapping
from rayft.transfer.plan import ImportPlan
from rayft.transfer.questions import Choice, Question
from rayft.transfer.refresh.summary import RefreshSummary
from rayft.transfer.tables.csv_columns import NATIVE

_ROWS_SHOWN: Final = 5
_CELL_CHARS_MAX: Final = 80


def question_as_json(question: Question) -> dict[str, Any]:
    choices = [_choice(choice) for choice in question.choices]
    return {"text": question.text, "details": list(question.details), "choices": choices}


def _choice(choice: Choice) -> dict[str, Any]:
    return {"meaning": choice.meaning, "flags": choice.flags, "reshapes": choice.reshapes_tables}


def plan_as_json(plan: ImportPlan) -> dict[str, Any]:
    """Describe the graph that a plan would make, each of its tables, and the optional choices."""
    in_tables = {path for mapped in plan.tables for path in mapped.table.paths}
    other_files = [
        f"{path} is a script, and is run" if path in plan.files.scripts else f"{path} is a graph"
        for path in plan.files.paths
        if path not in in_tables
    ]
    return {
        "labels": [_label(mapped) for mapped in plan.tables if not mapped.mapping.ends],
        "relationships": [one for mapped in plan.tables for one in _relationships(mapped)],
        "tables": [_table(mapped) for mapped in plan.tables],
        "notes": [*other_files, *plan.notes],
        "doubts": [question_as_json(doubt) for doubt in plan.proposal.doubts],
        "offers": [_choice(offer) for offer in plan.proposal.offers],
    }


def changes_as_json(summary: RefreshSummary) -> dict[str, Any]:
    """Give the counts of a refresh's dry run, with a row for each label and each type."""
    named = {f"{label} nodes": counts for label, counts in summary.labels.items()}
    named |= {f"{kind} relationships": counts for kind, counts in summary.types.items()}
    rows = [
        {
            "name": name,
            "added": counts.added,
            "changed": counts.changed,
            "removed": counts.removed + counts.kept,
            "unchanged": counts.unchanged,
            "properties": list(counts.properties),
            "removed_sample": list(counts.removed_sample),
        }
        for name, counts in named.items()
    ]
    return {"rows": rows, "detached": summary.detached, "problems": list(summary.problems)}


def _label(mapped: MappedTable) -> str:
    return "".join(mapped.mapping.labels[:1]) or mapped.mapping.space or mapped.table.name


def _relationships(mapped: MappedTable) -> Iterator[tuple[str, str, str]]:
    """Yield (start label, type, end label) for each kind of relationship that a table creates."""
    mapping = mapped.mapping
    if mapping.ends:
        start, end = (one.label or one.space or "any node" for one in mapping.ends)
        yield start, mapping.type or f"<{mapping.type_column}>", end
    for reference in mapping.references:
        yield _label(mapped), reference.type, reference.label


def _table(mapped: MappedTable) -> dict[str, Any]:
    """Describe each column of a table, and give its first rows.

    A column that becomes a property shows the stored values. Any other shows the file's cells.
    """
    header = mapped.table.header
    mapping = mapped.mapping
    properties = {name: mapping.column(name).name for name in mapping.own_columns(header)}
    block = next(iter(mapped.table.blocks()), None)
    positions = {int(line): position for position, line in enumerate(block.lines)} if block else {}
    rows = []
    for line, values in first_rows(mapped, _ROWS_SHOWN).items():
        if block is None or line not in positions:
            continue
        cells = [
            values.get(properties[name]) if name in properties else column[positions[line]]
            for name, column in zip(header, block.columns, strict=False)
        ]
        rows.append([_cell_text(cell) for cell in cells])
    columns = [
        {"name": properties.get(name, name), "use": _use(mapping, name, name in properties)}
        for name in header
    ]
    return {"headline": headline(mapped), "columns": columns, "rows": rows}


def _use(mapping: TableMapping, column: str, is_property: bool) -> str:
    """Say what a column becomes, such as "key, long" or "links to Customer"."""
    uses = ["key"] if column in mapping.key and not mapping.ends else []
    if is_property:
        kind = mapping.column(column).type
        uses.append("type as in the file" if kind == NATIVE else kind)
    for side, end in zip(("starts at", "ends at"), mapping.ends, strict=False):
        if column in end.columns:
            uses.append(f"{side} {end.label or 'any node'}")
    for reference in mapping.references:
        if column in reference.columns:
            uses.append(f"links to {reference.label or 'any node'}")
        elif column in reference.properties:
            uses.append(f"property of {reference.label}")
    if column in mapping.label_columns:
        uses.append("labels")
    if column == mapping.type_column:
        uses.append("relationship type")
    return ", ".join(uses) or "not stored"


def _cell_text(cell: Any) -> str:
    if cell is None:
        return ""
    if isinstance(cell, bool):
        return str(cell).lower()
    text = shown(cell) if isinstance(cell, list | dict) else str(cell)
    return text if len(text) <= _CELL_CHARS_MAX else f"{text[:_CELL_CHARS_MAX]}…"
