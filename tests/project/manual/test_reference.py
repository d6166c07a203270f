"""The generated pages of the manual say what the code says today."""

import re

import pytest

from rayft.bolt.status import GQL_STATUSES
from tests.project.manual.performance_chart import CHART, PAGE, chart
from tests.project.manual.reference import FOLDER, PAGES, generate

ROOT = FOLDER.parents[1]


@pytest.mark.parametrize("name", PAGES)
def test_a_generated_page_is_up_to_date(name: str) -> None:
    assert (FOLDER / name).read_text("utf-8") == generate(name), "run: make reference"


def test_the_performance_chart_shows_its_table() -> None:
    assert CHART.read_text("utf-8") == chart(PAGE.read_text("utf-8")), "run: make reference"


def test_every_code_in_the_source_is_in_the_list_of_codes() -> None:
    """Otherwise the reference lacks it, and clients get the GQLSTATUS of an unexpected error."""
    sources = [path for top in ("actors", "graph", "rayft") for path in (ROOT / top).rglob("*.py")]
    pattern = re.compile(r'"(Neo\.\w+Error\.\w+\.\w+)"')
    codes = {code for path in sources for code in pattern.findall(path.read_text("utf-8"))}
    assert codes and not codes - set(GQL_STATUSES)
