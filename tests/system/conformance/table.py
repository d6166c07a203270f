"""The table of scenarios and drivers in ``bolt/README.md``, between two marks."""

from collections.abc import Mapping
from pathlib import Path

from tests.system.conformance.columns import COLUMNS
from tests.system.conformance.scenarios import SCENARIOS

__all__ = ["PAGE", "VERSION", "rendered", "write_table"]

PAGE = Path(__file__).parents[3] / "bolt" / "README.md"
BEGINS = "<!-- table:conformance -->"
ENDS = "<!-- end of table -->"
MARKS = {"passed": "✓", "failed": "**✗**", "not applicable": "–"}

VERSION = "Bolt"  # the row that names the version that driver and database agreed on

Results = Mapping[tuple[str, str], str]  # by names of scenario and column


def write_table(results: Results) -> None:
    """Replace what is between the marks."""
    before, _, rest = PAGE.read_text("utf-8").partition(BEGINS)
    _, _, after = rest.partition(ENDS)
    PAGE.write_text(f"{before}{BEGINS}\n\n{rendered(results)}\n{ENDS}{after}", "utf-8")


def rendered(results: Results) -> str:
    """One row for each scenario, one column for each driver that was there."""
    there = {column for _, column in results}
    columns = [column for column in COLUMNS if column.name in there]
    heads = [f"{column.driver} {column.line}" for column in columns]
    versions = [results.get((VERSION, column.name), column.bolt) for column in columns]
    lines = [_row("", heads), _row("---", [":-:"] * len(columns)), _row(VERSION, versions)]
    for subject, scenarios in SCENARIOS.items():
        lines.append(_row(f"**{subject}**", [""] * len(columns)))
        for scenario in scenarios:
            marks = [results.get((scenario.name, column.name), "") for column in columns]
            lines.append(_row(scenario.name, [MARKS.get(mark, "") for mark in marks]))
    return "\n".join(lines) + "\n"


def _row(first: str, cells: list[str]) -> str:
    return f"| {' | '.join([first, *cells])} |"
