"""An error of a read comes where the query meets it: with the PULL, behind the rows before it."""

from collections.abc import Iterator

import neo4j
import pytest
from bolt_cluster import BoltCluster
from neo4j.exceptions import ClientError

THIRD_FAILS = "UNWIND [1, 5, 0, 2] AS x RETURN 10 / x AS y"


@pytest.fixture(scope="module")
def session() -> Iterator[neo4j.Session]:
    with (
        BoltCluster(size=1) as cluster,
        cluster.driver(1) as driver,
        driver.session(fetch_size=1_000) as session,
    ):
        yield session


def rows_before_error(result: neo4j.Result) -> list[int]:
    found: list[int] = []
    with pytest.raises(ClientError, match="zero"):
        found.extend(record["y"] for record in result)
    return found


def test_rows_before_the_error_are_given(session: neo4j.Session) -> None:
    result = session.run(THIRD_FAILS)
    assert result.keys() == ["y"]
    assert rows_before_error(result) == [10, 2]
    assert session.run("RETURN 1 AS y").single(strict=True)["y"] == 1


@pytest.mark.parametrize("fetched", [1, 2, 3])
def test_a_client_that_asks_for_few_rows_gets_them(session: neo4j.Session, fetched: int) -> None:
    session._config.fetch_size = fetched  # type: ignore[attr-defined]
    assert rows_before_error(session.run(THIRD_FAILS)) == [10, 2]


def test_an_error_in_the_first_row(session: neo4j.Session) -> None:
    assert rows_before_error(session.run("UNWIND [0, 1] AS x RETURN 10 / x AS y")) == []


def test_in_a_transaction_the_error_comes_with_the_rows_too(session: neo4j.Session) -> None:
    transaction = session.begin_transaction()
    result = transaction.run(THIRD_FAILS)
    rows_before_error(result)
    transaction.close()
    assert session.run("RETURN 2 AS y").single(strict=True)["y"] == 2


def test_a_mistake_in_the_text_is_told_at_once(session: neo4j.Session) -> None:
    with pytest.raises(ClientError, match="nowhere"):
        session.run("RETURN nowhere")
