"""A PostgreSQL for each module, and a graph in this process for each test."""

import logging
from types import SimpleNamespace

import pytest

import rayft
from rayft.transfer.follow import job, stream
from tests.support import sql_servers
from tests.support.follow_workload import until

RESET = """
SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots;
DO $$ DECLARE name text; BEGIN FOR name IN SELECT pubname FROM pg_publication LOOP
  EXECUTE format('DROP PUBLICATION %I', name); END LOOP; END $$;
DROP SCHEMA IF EXISTS public, old CASCADE; CREATE SCHEMA public; DROP ROLE IF EXISTS reader;
ALTER ROLE ada RESET ALL
"""


@pytest.fixture(scope="module")
def psycopg():
    pytest.importorskip("adbc_driver_postgresql")
    if not sql_servers.program("initdb"):
        pytest.skip("PostgreSQL is not installed")
    return pytest.importorskip("psycopg")


@pytest.fixture(scope="module")
def server(psycopg):
    with sql_servers.postgresql() as address, psycopg.connect(address, autocommit=True) as sql:
        yield address, sql


@pytest.fixture
def source(server):
    address, sql = server

    def rows(query):
        return [list(row) for row in sql.execute(query)]

    yield SimpleNamespace(address=address, run=sql.execute, rows=rows, connection=sql)
    sql.rollback()
    until(lambda: not rows("SELECT 1 FROM pg_stat_replication"))
    sql.execute(RESET)


@pytest.fixture
def graph(tmp_path, monkeypatch, caplog):
    caplog.set_level(logging.INFO, "rayft.follow")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(stream, "_IDLE_SECONDS", 0.02)
    monkeypatch.setattr(stream, "_GATHER_SECONDS", 0.02)
    monkeypatch.setattr(job, "_RETRY_SECONDS", 0.05)
    with rayft.open() as handle:
        yield handle


@pytest.fixture
def db(source, graph):
    return graph
