"""Scenarios with every driver that is here or can be installed in a moment.

The newest line of each driver plays all of them. Older lines, and old versions of Bolt, play one in
five here, each column other ones; ``make conformance`` has them play all.
CI runs every driver, but only Python's plays more than one scenario in ten. ``make slow`` adds the
other scenarios, line 5.28, and the JavaScript driver in a browser.
"""

from collections.abc import Iterator

import pytest

from tests.system.conformance.columns import COLUMNS, MAPPERS, Column, Missing
from tests.system.conformance.database import database
from tests.system.conformance.scenario import Scenario
from tests.system.conformance.scenarios import SCENARIOS
from tests.system.conformance.suite import NotApplicable, Suite

pytestmark = [pytest.mark.extended(needs="a real cluster"), pytest.mark.cluster]

ALL = [scenario for scenarios in SCENARIOS.values() for scenario in scenarios]
PART = 5
PART_IN_CI = 10
# Each line of a driver takes its time to install.
SLOW_LINE = "5.28"
SLOW_DRIVER = "Chromium"  # in CI, tests/system/cluster/test_transport.py tries a browser


def is_in_ci(column: Column, is_in_sample: bool) -> bool:
    if column.line == SLOW_LINE or column.driver == SLOW_DRIVER:
        return False
    return is_in_sample or (column.driver == "Python" and column.newest)


CELLS = [
    pytest.param(
        column,
        scenario,
        id=f"{column.name}-{scenario.name}",
        marks=[] if is_in_ci(column, (place + number) % PART_IN_CI == 0) else [pytest.mark.slow],
    )
    for number, column in enumerate(COLUMNS)
    for place, scenario in enumerate(ALL)
    if column.newest or (place + number) % PART == 0
]


@pytest.fixture(scope="module")
def suite() -> Iterator[Suite]:
    with database() as suite:
        yield suite


@pytest.mark.parametrize(("column", "scenario"), CELLS)
def test_scenario(suite: Suite, column: Column, scenario: Scenario) -> None:
    try:
        problems = suite.check(scenario, column)
    except NotApplicable as error:
        pytest.skip(f"not applicable to {column.name}: {error}")
    except Missing as error:
        pytest.skip(f"{column.name}: {error}")
    assert not problems, "\n".join(problems)


@pytest.mark.parametrize("name", MAPPERS)
def test_object_mapper(suite: Suite, name: str) -> None:
    """A model is defined, its schema made; it is saved, changed, queried and deleted."""
    try:
        status, output = suite.run_mapper(name)
    except Missing as error:
        pytest.skip(f"{name}: {error}")
    assert status == 0, output


def test_names_are_unique() -> None:
    names = [scenario.name for scenario in ALL]
    assert len(names) == len(set(names))
