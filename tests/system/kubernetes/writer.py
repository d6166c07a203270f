"""A client that writes all the time through Neo4j's driver, and knows what was acknowledged."""

import itertools
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import neo4j
from neo4j.exceptions import DriverError, Neo4jError, ServiceUnavailable

from tests.system.cluster.running import eventually
from tests.system.kubernetes.kubelet import Kubelet

_INTERVAL_SECONDS = 0.1


def driver(kubelet: Kubelet, auth: tuple[str, str], scheme: str = "neo4j") -> neo4j.Driver:
    """A driver that finds the servers by the cluster's names, as one in a pod does."""

    def resolve(address: neo4j.Address) -> list[neo4j.Address]:
        found = [ip for name, ip in kubelet.names if name == address.host]
        if not found:
            raise ServiceUnavailable(f"{address.host} has no address")
        return [neo4j.Address((ip, address.port)) for ip in found]

    return neo4j.GraphDatabase.driver(
        f"{scheme}://rayft-bolt.default.svc.{kubelet.domain}:7687",
        auth=auth,
        resolver=resolve,
        connection_timeout=2,
    )


class Writer:
    """Writes numbered nodes from a thread; a context manager."""

    def __init__(self, kubelet: Kubelet, auth: tuple[str, str]) -> None:
        self.scheme = "neo4j"  # it connects anew when this changes
        self.acknowledged: list[tuple[int, float]] = []  # each number with its time
        self.pauses: dict[str, float] = {}  # by step, the longest time without an acknowledgement
        self._kubelet = kubelet
        self._auth = auth
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run)

    def __enter__(self) -> Writer:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopping.set()
        self._thread.join()

    def _run(self) -> None:
        numbers = itertools.count()
        while not self._stopping.is_set():
            scheme = self.scheme
            with driver(self._kubelet, self._auth, scheme) as client:
                while scheme == self.scheme and not self._stopping.wait(_INTERVAL_SECONDS):
                    number = next(numbers)
                    with (
                        suppress(DriverError, Neo4jError, OSError),
                        client.session(database="neo4j") as session,
                    ):
                        session.run("CREATE (:Write {number: $number})", number=number).consume()
                        self.acknowledged.append((number, time.monotonic()))

    def driver(self) -> neo4j.Driver:
        return driver(self._kubelet, self._auth, self.scheme)

    def query(self, statement: str, database: str = "neo4j") -> list[list[object]]:
        with self.driver() as client:
            records = client.execute_query(statement, database_=database).records
        return [record.values() for record in records]

    def missing(self) -> set[int]:
        """The acknowledged writes that the database does not have."""
        expected = {number for number, _ in self.acknowledged}
        return expected - {number for (number,) in self.query("MATCH (w:Write) RETURN w.number")}

    def wait_for_a_write(self) -> None:
        count = len(self.acknowledged)
        eventually(lambda: len(self.acknowledged) > count, "a write is acknowledged", 180)

    @contextmanager
    def step(self, name: str) -> Iterator[None]:
        """Measure the longest pause of writes during a step, and check that none is lost."""
        self.wait_for_a_write()
        first = len(self.acknowledged) - 1
        yield
        self.wait_for_a_write()
        times = [at for _, at in self.acknowledged[first:]]
        self.pauses[name] = max(after - before for before, after in itertools.pairwise(times))
        print(f"{name}: {len(times)} writes, the longest pause was {self.pauses[name]:.1f} s")
        assert self.missing() == set()
