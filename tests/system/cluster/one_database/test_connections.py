"""Clients' connections: listed and closed from any server, and named in the changes they make."""

import pytest
from neo4j.exceptions import DriverError
from running import Cluster, eventually, values

pytestmark = pytest.mark.cluster

LISTED = (
    "CALL dbms.listConnections() YIELD connectionId, userAgent, serverAddress, clientAddress"
    " WHERE userAgent = 'held/1' RETURN connectionId, serverAddress, clientAddress"
)
CAPTURE = "ALTER DATABASE neo4j SET OPTION txLogEnrichment "


def test_a_connection_to_another_server_is_listed_and_closed(cluster: Cluster) -> None:
    with (
        cluster.driver(2, user_agent="held/1") as held,
        held.session() as victim,
        cluster.driver(1) as driver,
        driver.session() as session,
    ):
        transaction = victim.begin_transaction()
        transaction.run("CREATE (:Unfinished)").consume()
        ((name, server, client),) = eventually(lambda: values(session, LISTED), "it is listed")
        assert server == cluster.address(2)
        shown = f"SHOW TRANSACTIONS YIELD connectionId, clientAddress WHERE connectionId = '{name}'"
        assert eventually(lambda: values(session, shown), "it is shown") == [[name, client]]
        killed = session.run("CALL dbms.killConnections([$id, 'bolt-0'])", id=name).value("message")
        assert killed == ["Connection found", "No connection found with this id"]
        with pytest.raises(DriverError):
            transaction.commit()
        eventually(lambda: not values(session, LISTED), "the connection is gone")
        assert values(session, "MATCH (n:Unfinished) RETURN n") == []


def test_a_change_names_its_connection(cluster: Cluster) -> None:
    """Neo4j's Java client asks for the newest id and for the changes in one transaction."""
    with cluster.driver(2, user_agent="held/1") as driver, driver.session() as session:
        session.run(CAPTURE + "'FULL'").consume()
        try:
            ((since,),) = values(session, "call db.cdc.current()")
            with session.begin_transaction(metadata={"by": {"tags": [1]}}) as transaction:
                transaction.run("CREATE ()").consume()
            with session.begin_transaction() as transaction:
                current = transaction.run("CALL db.cdc.current()")
                changes = transaction.run("call db.cdc.query($id, [])", id=since)
                assert current.value() != [since]
                (metadata,) = changes.value("metadata")
            ((_, server, client),) = values(session, LISTED)
        finally:
            session.run(CAPTURE + "'OFF'").consume()
    assert (metadata["connectionServer"], metadata["connectionClient"]) == (server, client)
    assert metadata["txMetadata"] == {"by": {"tags": [1]}}
    assert metadata["txCommitTime"].tzinfo is not None
