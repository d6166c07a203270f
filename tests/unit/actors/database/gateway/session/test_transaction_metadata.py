"""What a client says of its transaction is seen by others while it runs."""

from typing import Any

import neo4j
import pytest
from bolt_cluster import BoltCluster

from rayft.actors.base import limits

SHOW = "SHOW TRANSACTIONS YIELD currentQuery, metaData WHERE currentQuery = '' RETURN metaData"


def test_metadata_is_shown_while_the_transaction_is_open() -> None:
    def shown(session: neo4j.Session) -> list[Any]:
        return session.run(SHOW).value()

    long = "x" * limits.METADATA_BYTES_MAX
    with (
        BoltCluster(1) as cluster,
        cluster.driver() as driver,
        driver.session() as session,
        driver.session() as other,
    ):
        with session.begin_transaction(metadata={"who": "me", "n": [1]}):
            assert shown(other) == [{"who": "me", "n": [1]}]
        assert shown(other) == []
        with pytest.raises(neo4j.exceptions.ClientError, match="data :: MAP"):
            session.run("CALL tx.setMetaData(1)").consume()
        # On the connection that the transaction had.
        assert session.run("SHOW TRANSACTIONS YIELD metaData").value() == [{}]
        with session.begin_transaction() as transaction:
            transaction.run("RETURN 1").consume()
            assert shown(other) == [{}]
        with session.begin_transaction(metadata={"who": "me"}) as transaction:
            transaction.run("CALL tx.setMetaData({app: $app})", app="import").consume()
            assert shown(other) == [{"app": "import"}]
        with session.begin_transaction(metadata={"who": long}):
            assert shown(other) == [{}]  # too long to be kept
