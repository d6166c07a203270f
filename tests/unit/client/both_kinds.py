"""The two kinds of databases that a handle can have: a cluster, and one of ``rayft.open``."""

import tempfile
from collections.abc import Iterator
from contextlib import contextmanager

import neo4j
from bolt_cluster import BoltCluster

import rayft

KINDS = ["cluster", "opened"]


class Opened:
    """An opened database with the methods of ``BoltCluster`` that its clients use."""

    def __init__(self, directory: str) -> None:
        self.directory = directory
        self.db = rayft.open(directory)
        self.db.serve()  # so that its handles can be pickled

    def address(self, server: int = 1) -> str:
        return self.db.serve().removeprefix("bolt://")

    def driver(self, server: int = 1, scheme: str = "bolt") -> neo4j.Driver:
        return neo4j.GraphDatabase.driver(f"{scheme}://{self.address()}")


Servers = BoltCluster | Opened


@contextmanager
def started(kind: str) -> Iterator[Servers]:
    if kind == "cluster":
        with BoltCluster() as cluster:
            cluster.leader()
            yield cluster
    else:
        with tempfile.TemporaryDirectory() as directory, (opened := Opened(directory)).db:
            yield opened


def new_handle(servers: Servers) -> rayft.Database:
    if isinstance(servers, Opened):
        return rayft.open(servers.directory)
    return rayft.connect(f"neo4j://{servers.address()}")
