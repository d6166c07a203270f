"""The keys that a merge keeps are hidden by a denial, and hidden parts are not deleted."""

import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings

pytestmark = pytest.mark.extended(needs="whole servers")

USER = """
CREATE ROLE clerk AS COPY OF publisher;
CREATE USER cy SET PASSWORD 'a password' CHANGE NOT REQUIRED; GRANT ROLE clerk TO cy
"""
MERGE = """
MATCH (n:Person) WITH collect(n) AS all CALL rayft.refactor.mergeNodes(all) YIELD node RETURN 1
"""
SEEN = "MATCH (n:Person) RETURN properties(n), n.rayftRows, keys(n)"


def test_a_later_denial_covers_kept_keys() -> None:
    settings = AuthenticationSettings(True, ("ada", passwords.hash_password("a password")))
    with BoltCluster(1, settings) as cluster:
        cluster.leader()
        with rayft.connect(cluster.address(), auth=("ada", "a password")) as ada:
            ada.run_script(USER)
            ada.import_nodes([{"ssn": "111"}, {"ssn": "222"}], "Person", key="ssn")
            ada.import_nodes([{"id": 1}], "City", key="id", part="map")
            ada.query(MERGE)
            with rayft.connect(cluster.address(), auth=("cy", "a password")) as cy:
                assert "222" in str(cy.query(SEEN).data())
                ada.query("DENY READ {ssn} ON GRAPH neo4j NODES Person TO clerk")
                assert cy.query(SEEN).single().values() == [{}, None, []]
                with pytest.raises(rayft.QueryError, match="may not read rayftRows"):
                    cy.refresh_nodes([], "Person", key="id", max_removed=1)
                assert cy.refresh_nodes([{"id": 1}], "City", key="id", part="map").unchanged == 1
                ada.query("GRANT READ {rayftRows} ON GRAPH neo4j NODES Person TO clerk")
                assert [*cy.query(SEEN).single()[0]] == ["rayftRows"]
                ada.import_nodes([{"id": 1, "tax": 5}], "City", key="id", part="taxes")
                ada.query("DENY READ {tax} ON GRAPH neo4j TO clerk")
                with pytest.raises(rayft.QueryError, match=r"GRANT READ \{rayftRows"):
                    cy.refresh_nodes([{"id": 1, "size": 2}], "City", key="id", part="map")
                ada.query("GRANT READ {rayftRows} ON GRAPH neo4j TO clerk")
                assert cy.refresh_nodes(
                    [{"id": 1, "size": 2}], "City", key="id", part="map"
                ).changed
                assert cy.query("MATCH (n:City) RETURN n.tax").single()[0] is None
                ada.refresh_nodes([], "City", key="id", part="taxes", max_removed=1)
                ada.query("DENY READ {rayftPart} ON GRAPH neo4j TO clerk")
                with pytest.raises(rayft.QueryError, match="may not read rayftPart"):
                    cy.refresh_nodes([], "City", key="id", max_removed=1)
            assert ada.query("MATCH (n) RETURN count(n)").single()[0] == 2
