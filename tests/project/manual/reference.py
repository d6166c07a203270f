"""Generates the reference pages of the manual from the code: ``make reference``."""

from collections.abc import Callable
from pathlib import Path

from tests.project.manual.commands_page import commands_page
from tests.project.manual.errors_page import errors_page
from tests.project.manual.functions_page import functions_page
from tests.project.manual.metrics_page import metrics_page
from tests.project.manual.performance_chart import write_chart
from tests.project.manual.python_page import python_page

FOLDER = Path(__file__).parents[3] / "docs" / "reference"
PAGES: dict[str, Callable[[], str]] = {
    "commands.md": commands_page,
    "cypher/functions.md": functions_page,
    "errors.md": errors_page,
    "metrics.md": metrics_page,
    "python-api.md": python_page,
}


def generate(name: str) -> str:
    """The text that the page with this file name should have."""
    notice = "<!-- Generated from the code by `make reference`. Do not edit. -->"
    return f"{notice}\n\n{PAGES[name]().strip()}\n"


if __name__ == "__main__":
    for page in PAGES:
        (FOLDER / page).write_text(generate(page), "utf-8")
    write_chart()
