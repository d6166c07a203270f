"""Whoever may load keeps the records of the load, and gains no other access through them."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from bolt_cluster import BoltCluster

import rayft
from rayft.actors.database.auth import passwords
from rayft.actors.database.auth.authentication_settings import AuthenticationSettings
from rayft.client.job_handle import JobHandle
from rayft.transfer.source_records import recorded_tables, sees_only_own_records

pytestmark = pytest.mark.extended(needs="whole servers")

# ``pat`` may read and write everything. ``cy`` may use only the label ``Shop``.
USERS = """
CREATE ROLE clerk;
GRANT ACCESS ON DATABASE * TO clerk; GRANT NAME MANAGEMENT ON DATABASE * TO clerk;
GRANT MATCH {*} ON GRAPH * NODES Shop TO clerk; GRANT CREATE ON GRAPH * NODES Shop TO clerk;
GRANT SET PROPERTY {*} ON GRAPH * NODES Shop TO clerk; GRANT DELETE ON GRAPH * NODES Shop TO clerk;
GRANT SET LABEL Shop ON GRAPH * TO clerk;
CREATE USER cy SET PASSWORD 'a password' CHANGE NOT REQUIRED; GRANT ROLE clerk TO cy;
CREATE USER pat SET PASSWORD 'a password' CHANGE NOT REQUIRED; GRANT ROLE publisher TO pat;
CREATE USER rae SET PASSWORD 'a password' CHANGE NOT REQUIRED; GRANT ROLE reader TO rae
"""
Users = dict[str, rayft.Database]


@pytest.fixture(scope="module")
def connected() -> Iterator[Users]:
    settings = AuthenticationSettings(True, ("ada", passwords.hash_password("a password")))
    with BoltCluster(1, settings) as cluster:
        cluster.leader()
        handles = {"ada": rayft.connect(cluster.address(), auth=("ada", "a password"))}
        handles["ada"].run_script(USERS)
        for name in ("cy", "pat", "rae"):
            handles[name] = rayft.connect(cluster.address(), auth=(name, "a password"))
        yield handles
        for handle in handles.values():
            handle.close()


@pytest.fixture
def users(connected: Users) -> Users:
    connected["ada"].query("DROP GRAPH")
    connected["ada"].import_nodes([{"id": 1}], "Secret", key="id", part="map")
    return connected


def listed(db: rayft.Database) -> list[tuple[Any, ...]]:
    return [(row["table"], row["owner"]) for row in db.query("SHOW SOURCES")]


@pytest.mark.parametrize(("name", "owner"), [("pat", None), ("cy", "cy")])
def test_the_second_day_of_a_user_without_privileges_for_constraints(
    users: Users, tmp_path: Path, name: str, owner: str | None
) -> None:
    shops = tmp_path / "shops.csv"
    shops.write_text("code,town\nx1,Ulm\nx2,Ulm\n")
    users[name].import_files(shops, id=["shops.code"])
    shops.write_text("code,town\nx1,Bonn\nx2,Ulm\n")
    users[name].import_files(shops)
    towns = users[name].query("MATCH (s:Shop) RETURN s.town ORDER BY s.code")
    assert [row[0] for row in towns] == ["Bonn", "Ulm"]
    assert ("shops", owner) in listed(users[name])
    users[name].query("DROP SOURCE ''")
    assert listed(users["ada"]) == [("Secret", None)]


def test_a_restricted_user_neither_reads_nor_changes_nor_plants_shared_records(
    users: Users,
) -> None:
    ada = users["ada"]
    cy = users["cy"]
    shared = recorded_tables(JobHandle(ada))
    assert listed(cy) == []
    assert cy.query("CALL rayft.import.sources()").all() == []
    with pytest.raises(rayft.QueryError, match="that this user may drop"):
        cy.query("DROP SOURCE map")
    with pytest.raises(rayft.QueryError, match="WRITE ON GRAPH"):
        users["rae"].query("DROP SOURCE map")
    cy.query("CALL rayft.import.remember([['map', 'Secret', null]])")
    cy.import_nodes([{"id": 1}], "Shop", key="id", part="map")
    assert recorded_tables(JobHandle(ada)) == shared
    assert listed(ada) == [("Secret", None), ("Shop", "cy")]
    assert listed(cy) == [("Shop", "cy")]
    assert sees_only_own_records(JobHandle(cy))
    assert not sees_only_own_records(JobHandle(ada))


def test_the_privileges_for_constraints_give_access_to_shared_records(users: Users) -> None:
    users["ada"].query("GRANT CONSTRAINT MANAGEMENT ON DATABASE * TO clerk")
    try:
        users["cy"].import_nodes([{"id": 1}], "Shop", key="id", part="map")
        assert listed(users["cy"]) == [("Secret", None), ("Shop", None)]
        users["cy"].query("DROP SOURCE map")
        assert listed(users["ada"]) == []
    finally:
        users["ada"].query("REVOKE CONSTRAINT MANAGEMENT ON DATABASE * FROM clerk")


def test_a_restricted_user_resumes_a_failed_script(
    users: Users, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    script = tmp_path / "shops.cypher"
    script.write_text("CREATE (:Shop {i: 1}); CREATE (:Shop {i: 1 / 0})")
    monkeypatch.setattr("rayft.transfer.script_runner.STATEMENTS_MAX", 1)
    with pytest.raises(rayft.RayftError, match="The script stopped"):
        users["cy"].import_files(script)
    assert (str(script), "cy") in listed(users["ada"])
    assert listed(users["rae"]) == [("Secret", None)]
    script.write_text("CREATE (:Shop {i: 1}); CREATE (:Shop {i: 2})")
    users["cy"].import_files(script)
    assert users["cy"].query("MATCH (s:Shop) RETURN sum(s.i)").single()[0] == 3
    assert listed(users["cy"]) == []
