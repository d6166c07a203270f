"""Clients that write while servers fail, and a check of the graph against what they were told."""

import itertools
import threading
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import neo4j
from neo4j.exceptions import DriverError, Neo4jError
from running import Cluster, eventually

PAUSE_SECONDS = 0.05  # between two writes of a client: what counts here is not how many there are
GRAPH = "MATCH (n) RETURN id(n), labels(n), properties(n) ORDER BY id(n)"


@dataclass
class Writer:
    """A thread that writes one id after the other, and what became of each."""

    driver: neo4j.Driver
    label: str
    managed: bool
    number: int
    ids: Iterator[int]
    acknowledged: list[int] = field(default_factory=list)
    refused: list[int] = field(default_factory=list)  # told: not done, try again
    unknown: list[int] = field(default_factory=list)
    errors: list[Exception] = field(default_factory=list)
    bookmarks: Any = None

    def __post_init__(self) -> None:
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._work, daemon=True)
        self._thread.start()

    def _work(self) -> None:
        with self.driver.session() as session:
            while not self._stopped.wait(PAUSE_SECONDS):
                self._write(session, next(self.ids))
            self.bookmarks = session.last_bookmarks()

    def _write(self, session: neo4j.Session, number: int) -> None:
        try:
            if self.managed:
                session.execute_write(self._transaction, number)
            else:
                session.run(f"CREATE (:{self.label} {{id: $id}})", id=number).consume()
        except (Neo4jError, DriverError) as error:
            self.errors.append(error)
            told = isinstance(error, Neo4jError) and error.is_retryable()
            (self.refused if told else self.unknown).append(number)
        else:
            self.acknowledged.append(number)

    def _transaction(self, tx: neo4j.ManagedTransaction, number: int) -> None:
        tx.run(f"CREATE (:{self.label} {{id: $id}})", id=number)
        # Its own counter: on a shared one, conflicts would hide how the driver rides out the kills.
        query = "MERGE (c:Counter {of: $label, by: $by}) SET c.x = coalesce(c.x, 0) + 1"
        tx.run(query, label=self.label, by=self.number)

    def wait_for_progress(self, writes: int = 5) -> None:
        """Until some more writes were acknowledged, or it became clear that none will be."""
        before = len(self.acknowledged)
        eventually(
            lambda: len(self.acknowledged) >= before + writes or not self._thread.is_alive(),
            f"writes of {self.label} are acknowledged again",
        )

    def stop(self) -> None:
        self._stopped.set()
        self._thread.join(60)
        assert not self._thread.is_alive(), f"a write of {self.label} does not end"


class Writers:
    """Several writers with their drivers; a context manager that stops them."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._drivers: list[neo4j.Driver] = []
        self.all: list[Writer] = []

    def add(self, server: int, scheme: str, label: str, *, managed: bool, threads: int = 1) -> None:
        url = f"{scheme}://{self._cluster.address(server)}"
        driver = neo4j.GraphDatabase.driver(url)  # as a user has it: the driver's own defaults
        self._drivers.append(driver)
        ids = itertools.count()
        self.all += [Writer(driver, label, managed, number, ids) for number in range(threads)]

    def stop(self) -> None:
        for writer in self.all:
            writer.stop()
        for driver in self._drivers:
            driver.close()

    def bookmarks(self) -> neo4j.Bookmarks:
        sets = [w.bookmarks.raw_values for w in self.all if w.bookmarks]
        return neo4j.Bookmarks.from_raw_values(b for bookmarks in sets for b in bookmarks)

    def of(self, label: str) -> list[Writer]:
        return [writer for writer in self.all if writer.label == label]

    def __enter__(self) -> Writers:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()


def check(writers: list[Writer], rows: list[Any]) -> None:
    """Each acknowledged id is there once, no other twice, and none that was refused."""
    found = Counter(row[0] for row in rows)
    acknowledged = {i for w in writers for i in w.acknowledged}
    refused = {i for w in writers for i in w.refused}
    unknown = {i for w in writers for i in w.unknown}
    assert not [i for i, times in found.items() if times > 1], "done twice"
    assert not acknowledged - set(found), "acknowledged and lost"
    assert not refused & set(found), "called undone and done"
    assert not set(found) - acknowledged - unknown, "done without a word"
