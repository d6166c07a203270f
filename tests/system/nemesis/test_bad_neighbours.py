"""The bad neighbours at a small size. ``make bad-neighbours`` has the full size, and times."""

from math import inf

import pytest

from tests.system.nemesis.bad_neighbours import Sizes, run

pytestmark = pytest.mark.slow


@pytest.mark.cluster
@pytest.mark.timeout(1800)
def test_no_server_dies_nobody_is_elected_and_memory_comes_back() -> None:
    sizes = Sizes(
        100_000,
        cap_mib=500,  # at 450, the churn outruns the checkpoints and is refused for a moment
        churn_seconds=30,
        endless_seconds=10,
        pause_seconds=inf,
        settle_seconds=20,
    )
    assert {name: faults for name, faults in run(sizes).items() if faults} == {}
