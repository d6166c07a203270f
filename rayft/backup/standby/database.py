"""Replicates one database to a standby: first a full copy, then its transactions in order.

::

    CALL rayft.follow.begin    standby: clients cannot write any more
    BACKUP, RESTORE            copy the graph, with its position in the change log
    again and again:
      db.cdc.current           standby: read the newest applied transaction
      rayft.changes.records    source: fetch the transactions after that one
      CALL rayft.follow.apply  standby: apply them, if they come next

This process keeps no replication state. The position in the change log is stored in the standby's
graph, and changes atomically with it. So whichever process fails, no transaction is skipped or
applied twice.

The source's followers are asked first, to spare its leader. But a follower may be dead, or behind
the standby, so a failed request is retried at the leader. The position is always read from the
standby's leader. If the source's leader cannot supply the next transactions, a new full copy is
needed (``CopyOutdated``). A restore is atomic, so the old copy stays until the new one is whole.

``cluster.py`` has one ``Standby`` for each database. It calls ``claim``, then ``copy`` if needed,
and then ``step`` again and again.
"""

import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rayft.actors.database.databases.directory import DEFAULT_DATABASE
from rayft.actors.database.databases.standby_reports import Lag
from rayft.actors.database.storage.backup_file import MAGIC, BackupHead, read_backup_head
from rayft.actors.database.storage.backup_manifest import BackupRequest
from rayft.actors.database.storage.snapshot_file import FileReader, read_parts
from rayft.backup.access import SavedAccess
from rayft.backup.files import damage_refused, receive_backup, temporary_file
from rayft.backup.remote_directory import in_system
from rayft.backup.saved import SavedBackup
from rayft.backup.upload import Uploader
from rayft.bolt import status as codes
from rayft.bolt.limits import AUTHENTICATED
from rayft.client.errors import NotReachable, QueryError
from rayft.graph.errors import message_of
from rayft.graph.library.procedures.cdc_procedures import DISABLED, INVALID

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle
    from rayft.client.handle_result import Result

# The size limits of one batch of transactions. A message to a server has at most 16 MiB.
BATCH_BYTES: Final = 4 * 2**20
BATCH_RECORDS: Final = 4_000
RECORD_BYTES_MAX: Final = AUTHENTICATED.message_bytes_max - 65_536
RETRY_SECONDS: Final = 1.0
# The timeout for a follower's answer. The gateway of a frozen server keeps the connection alive for
# minutes.
FOLLOWER_SECONDS_MAX: Final = 10.0
# After a read from a follower fails, reads go only to the leader for this long. Each attempt on a
# dead follower could cost a timeout.
LEADER_ONLY_SECONDS: Final = 30.0

_RECORDS: Final = "CALL rayft.changes.records($since) YIELD record RETURN record LIMIT $most"
_STATUS: Final = "CALL rayft.changes.status() YIELD mode, newest, following"


class NotFollowing(Exception):
    """A standby cannot follow its source. The message says what to do."""


class CopyOutdated(NotFollowing):
    """The source's transactions cannot bring a copy up to date."""


@dataclass(frozen=True, slots=True)
class StandbyProgress:
    """The standby's replication lag, in transactions and in seconds."""

    transactions: int
    seconds: float
    applied: int  # the transactions applied since the start
    databases: int = 1  # the number of databases that are followed
    skipped: tuple[str, ...] = ()  # the databases that are not followed at present
    lags: tuple[Lag, ...] = ()  # the lagging databases, the worst first


class Standby:
    """Replicates one database from a source cluster to the same name in a standby cluster.

    Args:
        source: a handle to the source cluster, at ``address``.
        target: a handle to the standby cluster.
    """

    def __init__(
        self,
        source: BaseHandle,
        address: str,
        target: BaseHandle,
        database: str = DEFAULT_DATABASE,
    ) -> None:
        self._database = database
        self._idle_at = ""  # the source's newest change when the standby was last up to date
        self._source = source.use(database)
        self._address = address
        self._target = target.use(database)
        self.applied = 0
        self._claimed = False  # whether this object has stopped the target's writes
        self._caught_up_at = time.monotonic()
        # The source's newest transaction number, and when it was read. Once the standby has applied
        # that transaction, it counts as up to date as of that time.
        self._goal_number = 0
        self._goal_read_at = self._caught_up_at
        self._leader_only_until = 0.0
        # A batch is admitted or refused as a whole. So its limit is halved when the standby has no
        # room for it in memory, and doubled when one is applied.
        self._batch_records = BATCH_RECORDS

    # ----------------------------------------------------------------- beginning

    def claim(self, *, replace: bool) -> bool:
        """Block client writes on the standby, and return whether the database needs a ``copy``.

        It may be called again after an error. Raises ``NotFollowing``, and the handle's errors.
        """
        following = self.followed()
        if self._claimed and not following:  # the standby's clients may have written since
            raise NotFollowing(
                "the database has taken over from its source, and is no longer a standby"
            )
        if not following or (replace and following != self._address):
            values = {"source": self._address, "replace": replace}
            self._target.query("CALL rayft.follow.begin($source, $replace)", values)
        self._claimed = True
        return replace or not following

    def copy(
        self, source_id: str, report: Callable[[str], None], *, is_stopped: bool, with_users: bool
    ) -> None:
        """Copy the source's whole graph to the standby.

        The source must have the id ``source_id``. ``with_users`` says that its users are followed.
        """
        self._check_source(source_id)
        if not is_stopped and self._source.query(_STATUS).single()[0] == "OFF":
            capture = "ALTER DATABASE $name SET OPTION txLogEnrichment 'DIFF'"
            self._source.query(capture, {"name": self._database})
            report(f"{self._address} captures changes from now on")
        self._idle_at = ""
        self._goal_number = 0
        self._goal_read_at = time.monotonic()
        with temporary_file() as file:

            def back_up(at_follower: bool) -> BackupHead:
                # The backup must come from a server on which change capture is already on.
                # ``_source_position`` raises an error on any other server.
                if not is_stopped:
                    self._source_position(at_follower)
                rows = self._source._stream(
                    "BACKUP DATABASE", BackupRequest().parameters(), read=at_follower
                )
                return receive_backup(file, (row["part"] for row in rows))

            head = back_up(False) if is_stopped else self._read_source(back_up)
            self._check_source(source_id)
            saved = SavedBackup(file)
            access = SavedAccess(saved.contents, self._target, with_users=with_users)
            for record, (_, graph) in zip(saved.contents.directory, saved.graphs(), strict=True):
                access.restore_denials(record, self._database)
                Uploader(replace=True, follows=True).send(graph, self._target)
        for warning in access.warnings:
            report(warning)
        report(f"copied {head.nodes:,} nodes and {head.relationships:,} relationships")

    def _check_source(self, source_id: str) -> None:
        if cluster_id(self._source) != source_id:
            raise NotFollowing(f"another cluster answers at {self._address} now")

    def is_copy(self) -> bool:
        """Whether the database follows another one, and has a whole copy of it."""
        mode, _, following = self._target.query(_STATUS).single()
        return bool(following) and mode != "OFF"

    def is_continued(self, position: str = "") -> bool:
        """Whether the source has the transactions after a position, by default the standby's."""
        query = "CALL rayft.changes.records($since) YIELD id RETURN id LIMIT 1"
        values = {"since": position or self.position()}
        try:
            self._source.query(query, values)
        except QueryError as error:
            if error.code not in (INVALID, DISABLED, codes.DATABASE_NOT_FOUND):
                raise
            return False
        return True

    def newest(self) -> int:
        """The number of the standby's newest transaction."""
        return int(self._target.query(_STATUS).single()[1])

    def followed(self) -> str:
        """The address of the cluster that the database follows; empty if it follows none."""
        return str(self._target.query(_STATUS).single()[2] or "")

    def take_over(self) -> str:
        """Stop following the source so that clients can write, and return the source's address."""
        following = self.followed()
        if not following:
            raise NotFollowing("the database is not a standby: it does not follow another database")
        self._target.query("CALL rayft.follow.end()")
        return following

    # ----------------------------------------------------------------- following

    def step(self) -> StandbyProgress:
        """Apply one batch of new transactions, and return the lag.

        Raises ``CopyOutdated``, and the errors of either side. Then it can be called again.
        """
        # While nothing is written, one request to the source is enough.
        if self._idle_at and self._read_changes(self._source_position) == self._idle_at:
            self._caught_up_at = time.monotonic()
            self._goal_number = 0
            self._goal_read_at = self._caught_up_at
            return StandbyProgress(0, 0.0, self.applied)
        try:
            since = self.position()
        except QueryError as error:
            if error.code != DISABLED:
                raise
            raise CopyOutdated(
                "the standby has no recorded position in the source's change log"
            ) from None
        records = self._read_changes(partial(self._fetch_batch, since))
        if records:
            self._apply(since, records)
        self._idle_at = "" if records else since
        return self._progress()

    def compare(self) -> StandbyProgress:
        """Raise ``CopyOutdated`` if the digests of the source and the standby differ.

        This replaces ``step`` for a stopped source database, which serves only backups.
        """
        if self._digest(self._source) != self._digest(self._target):
            raise CopyOutdated(
                "the source database was stopped before the standby had received all its changes"
            )
        return StandbyProgress(0, 0.0, self.applied)

    def _digest(self, db: BaseHandle) -> str:
        with damage_refused("the server's answer"):
            first = next(iter(db._stream("BACKUP DATABASE", {"known": b""}, read=False)))["part"]
            return read_backup_head(FileReader(*read_parts([first]), MAGIC)).digest

    def position(self) -> str:
        """The identifier of the standby's newest change."""
        return str(self._target.query("CALL db.cdc.current()").single()[0])

    def _read_changes[T](self, read: Callable[[bool], T]) -> T:
        """Read from the source. Raises ``CopyOutdated`` if its change log cannot answer."""
        try:
            return self._read_source(read)
        except QueryError as error:
            if error.code not in (INVALID, DISABLED):
                raise
            raise CopyOutdated(
                "the database was reset or replaced at the source, or the changes that the "
                "standby needs are no longer kept"
            ) from None

    def _apply(self, since: str, records: list[bytes]) -> None:
        """Apply a batch of transactions to the standby, and adjust the size of the next batch."""
        try:
            values = {"from": since, "records": records}
            self._target.query("CALL rayft.follow.apply($from, $records)", values)
        except QueryError as error:
            if error.code == codes.MEMORY_POOL_OUT_OF_MEMORY:
                self._batch_records = max(len(records) // 2, 1)
            # An earlier call, whose answer was lost, may have committed after ``since`` was read.
            # The position has then moved on, and this error is harmless.
            was_applied_before = (
                error.code == codes.STATEMENT_ARGUMENT_ERROR and self.position() != since
            )
            if not was_applied_before or not self.followed():
                raise
        else:
            self.applied += len(records)
            self._batch_records = min(2 * self._batch_records, BATCH_RECORDS)

    def _progress(self) -> StandbyProgress:
        """Measure how far the standby is behind the source."""
        source_newest = self._read_source(
            lambda at_follower: self._query_source(_STATUS, at_follower).single()["newest"]
        )
        standby_newest = self.newest()
        now = time.monotonic()
        behind = max(0, source_newest - standby_newest)
        # Under steady writes the standby is always a little behind, so the lag in seconds is
        # measured from the last goal that it has reached.
        if not behind or standby_newest >= self._goal_number:
            self._caught_up_at = self._goal_read_at if behind else now
            self._goal_number = source_newest
            self._goal_read_at = now
        return StandbyProgress(behind, now - self._caught_up_at, self.applied)

    def _read_source[T](self, read: Callable[[bool], T]) -> T:
        """Read from the source's followers, for which ``read`` gets True, or else its leader."""
        if time.monotonic() >= self._leader_only_until:
            try:
                return read(True)
            except NotReachable, QueryError:
                self._leader_only_until = time.monotonic() + LEADER_ONLY_SECONDS
        try:
            return read(False)
        except NotReachable, QueryError:
            self._leader_only_until = 0.0
            raise

    def _query_source(self, query: str, at_follower: bool, **values: Any) -> Result:
        timeout = FOLLOWER_SECONDS_MAX if at_follower else None
        return self._source._stream(query, values, read=at_follower, timeout=timeout)

    def _source_position(self, at_follower: bool) -> str:
        """The identifier of the source's newest change."""
        return str(self._query_source("CALL db.cdc.current()", at_follower).single()[0])

    def _fetch_batch(self, since: str, at_follower: bool) -> list[bytes]:
        """One batch of the source's transactions after the identifier ``since``."""
        batch: list[bytes] = []
        size = 0
        for (record,) in self._query_source(
            _RECORDS, at_follower, since=since, most=self._batch_records
        ):
            size += len(record)
            if len(record) > RECORD_BYTES_MAX:
                raise CopyOutdated(
                    f"a transaction of {len(record) >> 20} MiB is too large to be sent"
                )
            if batch and size > BATCH_BYTES:
                break
            batch.append(record)
        return batch


def cluster_id(db: BaseHandle) -> str:
    """The id of a cluster. Another cluster with a copy of the same graphs has a different id."""
    return str(in_system(db, "BACKUP LOG", after=-1, archived=0, archived_ms=0)[0]["cluster"])


def persistently[T](work: Callable[[], Iterator[T]], report: Callable[[str], None]) -> Iterator[T]:
    """Yield from ``work``, and restart it after each transient error.

    ``report`` is called with each new failure.
    """
    last_failure = ""
    while True:
        try:
            for result in work():
                last_failure = ""
                yield result
        except (NotReachable, QueryError) as error:
            if not is_transient(error):
                raise
            failure = message_of(error).partition("\n")[0]
            if failure != last_failure:
                report(failure)
            last_failure = failure
            time.sleep(RETRY_SECONDS)


def is_transient(error: NotReachable | QueryError) -> bool:
    """Whether a retry may succeed. Every step is safe to repeat, even if it was applied."""
    if isinstance(error, NotReachable) or error.retryable:
        return True
    code = error.code
    ended_early = code.startswith(("Neo.ClientError.Transaction.", "Neo.TransientError."))
    return ended_early or code.startswith("Neo.DatabaseError.")
