"""Ctrl-C ends the running query, not the shell.

The signal may arrive while the driver waits for the server. To interrupt the driver there would
leave a connection in an unknown state. So the handler asks the cluster to end the transaction, over
another connection, and the driver receives that as the query's error. A second Ctrl-C does not wait
for that.
"""

import signal
import threading
from collections.abc import Iterable, Iterator
from types import FrameType
from typing import Any

import neo4j
from neo4j.exceptions import DriverError, Neo4jError

_FIND = """
SHOW TRANSACTIONS YIELD transactionId, metaData WHERE metaData.shell = $shell RETURN transactionId
"""


class Interrupted(Exception):
    """The user pressed Ctrl-C while the rows of a result were being read."""


class Interruption:
    """A context in which Ctrl-C ends the transactions that carry ``metadata``."""

    def __init__(self, driver: neo4j.Driver, metadata: dict[str, str]) -> None:
        self._driver = driver
        self._asked = False
        self._before: Any = None
        self._metadata = metadata

    def __enter__(self) -> Interruption:
        if threading.current_thread() is threading.main_thread():
            self._before = signal.signal(signal.SIGINT, self._interrupt)
        return self

    def __exit__(self, *_: object) -> None:
        if self._before is not None:
            signal.signal(signal.SIGINT, self._before)

    def watch[T](self, rows: Iterable[T]) -> Iterator[T]:
        """Yield the rows, and raise ``Interrupted`` as soon as Ctrl-C was pressed."""
        for row in rows:
            if self._asked:
                raise Interrupted
            yield row

    def _interrupt(self, number: int, frame: FrameType | None) -> None:
        if self._asked:
            raise KeyboardInterrupt
        self._asked = True
        threading.Thread(target=self._terminate, daemon=True).start()

    def _terminate(self) -> None:
        try:
            with self._driver.session() as session:
                names = [row[0] for row in session.run(_FIND, self._metadata)]
                if names:
                    session.run("TERMINATE TRANSACTIONS $names", names=names).consume()
        except DriverError, Neo4jError:
            pass  # the query may have ended already; if not, a second Ctrl-C stops waiting for it
