"""Fixtures for pytest that give each test its own database, or its own branch of a prepared graph.

A project asks for them in its top ``conftest.py``::

    pytest_plugins = ["rayft.testing"]

The package declares no entry point for pytest, so other projects' runs import nothing of Rayft.
"""

from __future__ import annotations

import secrets
from collections.abc import Iterator

import pytest

import rayft

__all__ = [
    "rayft_bolt_address",
    "rayft_branch",
    "rayft_connection",
    "rayft_db",
    "rayft_empty_database",
    "rayft_graph",
]

# The lifetime of a test's branch if the run is killed. It allows for a pause in a debugger.
BRANCH_SECONDS = 3600.0


@pytest.fixture
def rayft_db() -> Iterator[rayft.Database]:
    """An empty temporary database in this process, for this test alone. It needs no server."""
    with rayft.open(allow_user_functions=True) as db:
        yield db


@pytest.fixture
def rayft_bolt_address(rayft_db: rayft.Database) -> str:
    """The ``bolt://`` address of ``rayft_db``, at a free port. Any login is accepted there."""
    return rayft_db.serve()


@pytest.fixture(scope="session")
def rayft_connection() -> Iterator[rayft.Database]:
    """The handle that ``rayft.connect()`` returns. Override this to connect in another way."""
    with rayft.connect() as db:
        yield db


@pytest.fixture(scope="session")
def rayft_empty_database(rayft_connection: rayft.Database) -> Iterator[rayft.Database]:
    """A new database with a unique name, to prepare a graph in. It is dropped after the run."""
    name = f"pytest-{secrets.token_hex(8)}"
    system = rayft_connection.use("system")
    system.query("CREATE DATABASE $name", name=name)
    yield rayft_connection.use(name)
    system.query("DROP DATABASE $name IF EXISTS", name=name)


@pytest.fixture(scope="session")
def rayft_graph(rayft_connection: rayft.Database) -> rayft.Database:
    """The database that tests get branches of: that of the connection, unless you override this."""
    return rayft_connection


@pytest.fixture
def rayft_branch(rayft_graph: rayft.Database) -> Iterator[rayft.Branch]:
    """A branch of ``rayft_graph`` for this test alone, which is dropped afterwards."""
    with rayft_graph.branch(expires_in=BRANCH_SECONDS) as branch:
        yield branch
