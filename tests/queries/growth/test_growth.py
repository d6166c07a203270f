"""Everyday statements cost what their answers cost, at two sizes and with or without indexes.

The statements are in ``statements/``, one a line. Those in ``local_*.cypher`` ask about a few
nodes, and their work must hardly grow with the graph. Those in ``whole_graph.cypher`` may grow as
the graph does, and no faster. A failure shows the plan.
"""

from pathlib import Path

import pytest

from tests.queries.growth.application import PARAMETERS, with_data, with_indexes
from tests.queries.growth.work import Database, TooMuchWork

pytestmark = pytest.mark.extended(needs="large data")

_USERS = 400
_LARGER = 10
# Allowed growth of the work. Trees get deeper, and paths longer, with the logarithm of the size.
_LOCAL_GROWTH = 3
_LINEAR_GROWTH = 1.8 * _LARGER
_INDEX_COST = 2
# Work that makes no difference to anybody. A scan of the users in the larger graph is far more.
_LITTLE = 1_500
_WORK_MAX = 1_000_000

_STATEMENTS = [
    pytest.param(line, path.stem.startswith("local"), id=f"{path.stem}:{number}")
    for path in sorted((Path(__file__).parent / "statements").glob("*.cypher"))
    for number, line in enumerate(path.read_text().splitlines(), 1)
    if line and not line.startswith("//")
]


@pytest.fixture(scope="module")
def bare() -> Database:
    return with_data(_USERS)


@pytest.fixture(scope="module")
def small(bare: Database) -> Database:
    return with_indexes(bare)


@pytest.fixture(scope="module")
def large() -> Database:
    return with_indexes(with_data(_LARGER * _USERS))


def _work(database: Database, text: str, limit: float, complaint: str) -> int:
    try:
        work, rows = database.measure(text, PARAMETERS, limit)
    except TooMuchWork as error:
        pytest.fail(f"{complaint}: {error}\n{text}\n{database.plan(text)}", pytrace=False)
    assert rows or " RETURN " not in text, f"A statement that finds nothing shows nothing: {text}"
    return work


@pytest.mark.sampled(32)
@pytest.mark.parametrize(("text", "local"), _STATEMENTS)
def test_work_grows_with_the_answer(
    bare: Database, small: Database, large: Database, text: str, local: bool
) -> None:
    without = _work(bare, text, _WORK_MAX, "Without indexes")
    work = _work(small, text, _INDEX_COST * without + _LITTLE, f"Indexes add to {without:,}")
    growth = _LOCAL_GROWTH if local else _LINEAR_GROWTH
    _work(large, text, growth * work + _LITTLE, f"The larger graph adds to {work:,}")


@pytest.mark.parametrize(
    ("text", "local"),
    [
        ("MATCH (u:User) WHERE u.phone + 1 = 5021 RETURN u.id", True),
        ("MATCH (:Shop)-[r]->(p) WHERE p.stock < 0 RETURN count(*)", True),
        ("MATCH (a:Tag), (b:Group) WHERE a.id < b.id RETURN count(*)", False),
    ],
)
def test_a_plan_that_grows_too_fast_is_noticed(
    bare: Database, small: Database, large: Database, text: str, local: bool
) -> None:
    with pytest.raises(pytest.fail.Exception, match="The larger graph"):
        test_work_grows_with_the_answer(bare, small, large, text, local)
