"""A database that follows another one: a copy of its graph, and then its transactions in order.

::

    CALL rayft.follow.begin    here: clients cannot write any more
    BACKUP, RESTORE            the copy, which says where the change log stood
    again and again:
      db.cdc.current           here: the newest transaction
      rayft.changes.records    there: those behind it
      CALL rayft.follow.apply  here: apply them, if they come next

Nothing is remembered in this process. The position is a part of the graph here, and changes with
it. So whoever is lost, on either side or in between, no transaction is left out or applied twice.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import neo4j
from neo4j.exceptions import DriverError, Neo4jError

from rayft.actors.backup.files import receive_backup, send_backup
from rayft.bolt.limits import AUTHENTICATED
from rayft.graph.cypher.procedures.change_procedures import INVALID

__all__ = ["RETRY_SECONDS", "Followed", "Follower", "NotFollowing", "is_passing"]

# What is applied together. A message to a server has at most 16 MiB.
BATCH_BYTES: Final = 4 * 2**20
BATCH_RECORDS: Final = 1_000
RECORD_BYTES_MAX: Final = AUTHENTICATED.message_bytes_max - 65_536
POLL_SECONDS: Final = 0.25
RETRY_SECONDS: Final = 1.0

_STATUS: Final = "CALL rayft.changes.status() YIELD mode, newest, following"


class NotFollowing(Exception):
    """The databases do not fit together; the message says what to do."""


@dataclass(frozen=True, slots=True)
class Followed:
    """How far the follower is: transactions behind, and for how many seconds already."""

    transactions: int
    seconds: float
    applied: int  # since it was started


class Follower:
    """See the module.

    Args:
        source: a driver for the database that is followed, at ``address``.
        target: a driver for the one that follows.
    """

    def __init__(self, source: neo4j.Driver, address: str, target: neo4j.Driver) -> None:
        self._source = source
        self._address = address
        self._target = target
        self._applied = 0
        self._level_at = time.monotonic()  # when nothing was missing last

    # ----------------------------------------------------------------- beginning

    def begin(self, *, replace: bool, report: Callable[[str], None]) -> None:
        """Copy the graph, unless that was done before.

        Raises ``NotFollowing``, and what the driver raises: clients can write here again only after
        ``take_over``.
        """
        mode, _, following = _row(self._target, _STATUS)
        if following and mode != "OFF" and not replace:
            report("going on")  # if this is another database, it will not know the position
            return
        if _cluster(self._source) == _cluster(self._target):
            raise NotFollowing(f"the servers at {self._address} belong to the same cluster")
        if _row(self._source, _STATUS)[0] == "OFF":
            _run(self._source, "ALTER DATABASE neo4j SET OPTION txLogEnrichment 'DIFF'")
            report(f"{self._address} captures changes from now on")
        values = {"source": self._address, "replace": replace}
        _run(self._target, "CALL rayft.follow.begin($source, $replace)", values)
        self._copy(report)

    def _copy(self, report: Callable[[str], None]) -> None:
        with TemporaryDirectory(prefix="rayft-follow-") as folder:
            file = Path(folder) / "copy.backup"
            with self._source.session(default_access_mode=neo4j.READ_ACCESS) as session:
                # Any server may make the backup, but not one that captures no changes yet.
                session.run("CALL db.cdc.current()").consume()
                rows = session.run("BACKUP DATABASE")
                head = receive_backup(file, (row["part"] for row in rows))
            with self._target.session() as session:

                def step(statement: str, values: dict[str, Any]) -> list[list[Any]]:
                    return [record.values() for record in session.run(statement, values)]

                send_backup(file, step, replace=True)
        report(f"copied {head.nodes:,} nodes and {head.relationships:,} relationships")

    def take_over(self) -> str:
        """Let clients write here; the address that was followed."""
        following = _row(self._target, _STATUS)[2]
        if not following:
            raise NotFollowing("it does not follow another database")
        _run(self._target, "CALL rayft.follow.end()")
        return str(following)

    # ----------------------------------------------------------------- following

    def follow(self) -> Iterator[Followed]:
        """Apply what comes; how far this is, after each batch and each look in vain.

        Errors of either side are raised as they come. Then it can be called again.
        """
        while True:
            (since,) = _row(self._target, "CALL db.cdc.current()")
            try:
                records = self._records(since)
            except Neo4jError as error:
                if error.code != INVALID:
                    raise
                raise NotFollowing(
                    f"{self._address} does not have the next changes any more ({error.message}). "
                    "Copy its graph again with --replace"
                ) from None
            if records:
                values = {"from": since, "records": records}
                _run(self._target, "CALL rayft.follow.apply($from, $records)", values)
                self._applied += len(records)
            yield self._progress()
            if not records:
                time.sleep(POLL_SECONDS)

    def _records(self, since: str) -> list[bytes]:
        found: list[bytes] = []
        size = 0
        options: dict[str, Any] = {"default_access_mode": neo4j.READ_ACCESS, "fetch_size": 100}
        with self._source.session(**options) as session:
            for row in session.run("CALL rayft.changes.records($since)", since=since):
                size += len(row["record"])
                if len(row["record"]) > RECORD_BYTES_MAX:
                    raise NotFollowing(
                        f"a transaction of {len(row['record']) >> 20} MiB is too large to be sent. "
                        "Copy the graph again with --replace"
                    )
                if found and size > BATCH_BYTES:
                    break
                found.append(row["record"])
                if len(found) >= BATCH_RECORDS:
                    break
        return found

    def _progress(self) -> Followed:
        behind = max(0, _row(self._source, _STATUS)[1] - _row(self._target, _STATUS)[1])
        now = time.monotonic()
        if not behind:
            self._level_at = now
        return Followed(behind, now - self._level_at, self._applied)


def _row(driver: neo4j.Driver, query: str) -> list[Any]:
    with driver.session(default_access_mode=neo4j.READ_ACCESS) as session:
        return session.run(query).single(strict=True).values()


def _cluster(driver: neo4j.Driver) -> str:
    """The id of a cluster, which a copy of its graph does not have."""
    with driver.session() as session:
        values = {"after": -1, "archived": 0, "archived_ms": 0}
        return str(session.run("BACKUP LOG", values).single(strict=True)["cluster"])


def _run(driver: neo4j.Driver, query: str, values: dict[str, Any] | None = None) -> None:
    """A statement that cannot run in an explicit transaction."""
    with driver.session() as session:
        session.run(query, values or {}).consume()


def is_passing(error: Exception) -> bool:
    """Whether it may be better a moment later: a server was lost, or there is no leader."""
    if isinstance(error, Neo4jError):
        unknown = error.code.endswith("TransactionCommitFailed")  # the position tells
        return error.is_retryable() or unknown
    return isinstance(error, DriverError)
