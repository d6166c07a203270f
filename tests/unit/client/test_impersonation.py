"""One handle serves several tenants, each with its own rights."""

import asyncio
import pickle

import pandas as pd
import pytest

import rayft
from tests.unit.client.both_kinds import KINDS, new_handle, started

pytestmark = pytest.mark.extended(needs="whole servers")

OWN = "FOR (d:Doc) WHERE d.tenant IN roles()"
TENANTS = "MATCH (d:Doc) RETURN d.tenant ORDER BY d.tenant"


@pytest.fixture(scope="module", params=KINDS)
def handle(request):
    with started(request.param) as servers, new_handle(servers) as db:
        db.query("CREATE OR REPLACE DATABASE neo4j OPTIONS {pastRetention: '1 day'}")
        db.query("CREATE DATABASE other")
        for tenant in ("acme", "zeta"):
            db.query(f"CREATE ROLE {tenant}")
            db.query(f"GRANT ACCESS ON DATABASE neo4j TO {tenant}")
            db.query(f"GRANT WRITE ON GRAPH neo4j TO {tenant}")
            db.query(f"GRANT MATCH {{*}} ON GRAPH neo4j {OWN} TO {tenant}")
            db.query(f"CREATE USER {tenant} SET PASSWORD 'long enough' CHANGE NOT REQUIRED")
            db.query(f"GRANT ROLE {tenant} TO {tenant}")
        yield db


@pytest.fixture
def db(handle):
    handle.query("MATCH (n) DETACH DELETE n")
    handle.query("CREATE (:Doc {tenant: 'acme', a: [1.5]}), (:Doc {tenant: 'zeta', a: 1, z: 1})")
    return handle


def tenants(source):
    return [row[0] for row in source.query(TENANTS)]


def test_each_way_to_read_has_the_rights_of_the_user(db):
    acme = db.impersonate("acme")
    for _ in range(3):  # repeated reads of an opened directory take a shortcut
        assert tenants(db) == ["acme", "zeta"]
        assert tenants(acme) == tenants(acme.use("neo4j")) == ["acme"]
    assert tenants(db.impersonate("zeta")) == ["zeta"]
    assert acme.execute_read(tenants) == acme.execute_write(tenants) == ["acme"]
    assert asyncio.run(acme.aquery(TENANTS)).single()[0] == "acme"
    with pickle.loads(pickle.dumps(acme)) as copy:
        assert tenants(copy) == ["acme"]
    properties = {"a": ["DoubleArray"], "tenant": ["String"]}
    assert acme.schema().labels == {"Doc": {"count": 1, "properties": properties}}


@pytest.mark.parametrize(
    "work",
    [
        lambda acme, path: tenants(acme.use("other")),
        lambda acme, path: tenants(acme.as_of(acme.bookmark)),
        lambda acme, path: acme.branch(),
        lambda acme, path: acme.backup(path / "all.backup"),
        lambda acme, path: acme.register(lambda: 1, "one"),
        lambda acme, path: acme.query("CALL rayft.handle.access()").single(),
        lambda acme, path: acme.import_nodes(pd.DataFrame({"tenant": ["acme"]}), "NewLabel"),
        lambda acme, path: acme.impersonate("zeta"),
        lambda acme, path: acme.serve(),
    ],
)
def test_the_handle_has_no_rights_of_its_own(db, tmp_path, work):
    with pytest.raises(rayft.RayftError) as raised:
        work(db.impersonate("acme"), tmp_path)
    assert "acme" in str(raised.value) or raised.value.code == "Neo.ClientError.Security.Forbidden"


@pytest.mark.parametrize("name", [None, "", 7, "agent::neo4j"])
def test_a_missing_name_does_not_give_the_rights_of_the_service(db, name):
    with pytest.raises(ValueError, match="not the name of a user"):
        db.impersonate(name)


def test_an_unknown_user_is_refused(db):
    with pytest.raises(rayft.QueryError, match="no such user"):
        tenants(db.impersonate("nobody"))


def test_a_tenant_does_not_join_the_transaction_of_another_user(db):
    acme = db.impersonate("acme")
    with db.transaction() as tx:
        assert tenants(acme) == ["acme"]
        with pytest.raises(rayft.QueryError, match="would commit by itself"):
            acme.query("CREATE (:Doc {tenant: 'acme'})")
        tx.query("CREATE (:Doc {tenant: 'acme'})")
        with pytest.raises(rayft.QueryError, match="miss what that has written"):
            tenants(acme)
        tx.rollback()
    assert tenants(db) == ["acme", "zeta"]


def test_a_tenant_reverts_nothing_that_has_got_a_hidden_value_since(db):
    db.query("GRANT READ PAST ON DATABASE neo4j TO zeta")
    db.query("DENY READ {note} ON GRAPH neo4j TO zeta")
    before = db.bookmark
    zeta = db.impersonate("zeta")
    zeta.query("CREATE (:Doc {tenant: 'zeta'})")
    span = {"before": before, "after": db.bookmark}
    db.query("MATCH (d:Doc) SET d.note = 'private'")
    with pytest.raises(rayft.QueryError, match="1 conflict") as raised:
        zeta.query("REVERT DATABASE neo4j BETWEEN $before AND $after", span)
    listed = zeta.query("SHOW REVERT CONFLICTS neo4j BETWEEN $before AND $after", span).data()
    assert "private" not in f"{raised.value} {listed}" and len(tenants(zeta)) == 2


def test_a_transaction_has_the_metadata_of_its_handle(db):
    loader = db.with_metadata({"load": 1})
    tx = loader.transaction()
    tx.query("CREATE (:Doc {tenant: 'new'})")
    tx.commit()
    assert tenants(db) == ["acme", "new", "zeta"]
    assert db.query("CALL rayft.past.states()").all()[0]["metadata"] == {"load": 1}
