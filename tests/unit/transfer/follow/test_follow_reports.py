"""A follower is a job of its graph's cluster."""

import pytest

import rayft
from rayft import job_reporter
from tests.support.follow_workload import SHOP, until

pytestmark = pytest.mark.extended(needs="other programs")


def jobs(db, *columns):
    return [[job[one] for one in columns] for job in db.query("CALL rayft.cluster.jobs()")]


def test_a_follower_is_shown_from_its_import_until_unfollow(db, source, psycopg, monkeypatch):
    monkeypatch.setattr(job_reporter, "POLL_SECONDS", 0.02)
    with pytest.raises(rayft.FrameError):
        db.follow(source.address)  # there is no table
    assert jobs(db) == []
    source.run(SHOP + "ALTER TABLE orders DISABLE TRIGGER ALL; INSERT INTO orders VALUES (9, 3)")
    with db.follow(source.address):
        until(lambda: jobs(db, "state", "set_aside", "detail") == [["running", 1, None]])
        db.follow(source.address).stop()  # it has only waited for the first one
        assert jobs(db, "name", "healthy") == [["rayft_postgres_neo4j", True]]
        with psycopg.connect(source.address, application_name="slow") as other:
            other.execute("INSERT INTO customers VALUES (7)")
            source.run("CREATE TABLE notes (id int PRIMARY KEY); TRUNCATE orders")
            until(lambda: jobs(db, "state") == [["waiting"]])
            assert f"{other.info.backend_pid}" in jobs(db, "detail")[0][0]
        until(lambda: jobs(db, "state", "set_aside") == [["running", 0]])
        source.run("SELECT pg_terminate_backend(pid) FROM pg_stat_replication")
        until(lambda: jobs(db, "last_error") != [[None]])
    assert jobs(db, "state", "healthy") == [["stopped", False]]
    db.unfollow(source.address)
    assert jobs(db) == []
