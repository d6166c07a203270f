"""Formats a plan as a text table, with one line for each operator and its inputs below it.

Neo4j's clients print the table unchanged (``string-representation``). An operator's first input has
the same indentation as the operator, and its other inputs are indented by one level. Servers write
this text, so it does without ``rich``, which needs no fewer lines and 0.25 ms for each row.
"""

from collections.abc import Iterator
from typing import Any

_DETAILS_CHARS_MAX = 100
# For each numeric column: its heading, its key in an operator's ``args``, and its format string.
_COLUMNS = (
    ("Estimated rows", "EstimatedRows", "{:.0f}"),
    ("Rows", "Rows", "{}"),
    ("Memory (bytes)", "Memory", "{}"),
    ("Spilled (bytes)", "Spilled", "{}"),
    ("Time (ms)", "Time", "{:.3f}"),
)


def plan_text(plan: dict[str, Any]) -> str:
    """Format the result of ``explain.describe`` as a text table."""
    nodes = list(_lines(plan, 0))
    columns = [c for c in _COLUMNS if any(c[1] in node["args"] for _, node in nodes)]
    rows = [["Operator", "Details", *(heading for heading, _, _ in columns)]]
    for name, node in nodes:
        details = str(node["args"].get("Details", "")).replace("\n", " ")
        if len(details) > _DETAILS_CHARS_MAX:
            details = details[: _DETAILS_CHARS_MAX - 3] + "..."
        rows.append([name, details, *(_cell(node["args"], key, form) for _, key, form in columns)])
    widths = [max(len(row[place]) for row in rows) for place in range(len(rows[0]))]
    rule = "+".join("-" * (width + 2) for width in widths)
    lines = [" | ".join(_aligned(row, widths)) for row in rows]
    framed = [f"| {line} |" for line in lines]
    return "\n".join([f"+{rule}+", framed[0], f"+{rule}+", *framed[1:], f"+{rule}+"])


def _lines(node: dict[str, Any], depth: int) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield (indented name, operator) top-down. Iterative, because plans can be deep."""
    stack = [(node, depth)]
    while stack:
        node, depth = stack.pop()
        yield "| " * depth + "+" + node["operatorType"], node
        # The first input is pushed first, so that it is printed after the indented ones.
        stack.extend((first, depth) for first in node["children"][:1])
        stack.extend((other, depth + 1) for other in reversed(node["children"][1:]))


def _cell(arguments: dict[str, Any], key: str, form: str) -> str:
    if key not in arguments:
        return ""
    if key != "EstimatedRows" and not arguments.get("Executed", True):
        return "never ran" if key == "Rows" else ""
    value = arguments[key]
    return form.format(value / 1_000_000 if key == "Time" else value)


def _aligned(row: list[str], widths: list[int]) -> list[str]:
    """Pad a table row's cells: text is left-aligned, and numbers are right-aligned."""
    return [
        text.ljust(width) if place < 2 else text.rjust(width)
        for place, (text, width) in enumerate(zip(row, widths, strict=True))
    ]
