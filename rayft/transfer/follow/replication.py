"""``Replication``: a subscriber's two connections to PostgreSQL, and its replication slot.

One connection runs SQL. The other one creates and streams the slot. It also holds an advisory lock
on the slot's name, because PostgreSQL reserves a slot only while it streams, and not during a
refresh.

A *slot* makes PostgreSQL keep its log from the slot's *position* (an LSN) on. A session calls
``lock``, then ``create_slot`` if it must copy the tables again, and ``start``. From then on it
calls ``receive`` for each message, and ``confirm`` when the graph has stored a position.
"""

import hashlib
import logging
import math
import selectors
import time
from collections.abc import Callable, Iterator
from concurrent.futures import wait
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import replace
from typing import Any, Final, NamedTuple

from rayft.actors.base.thread_pool import ThreadPool
from rayft.option_spelling import option
from rayft.transfer.entities import FileProblem
from rayft.transfer.follow.errors import Interrupted, RefreshNeeded
from rayft.transfer.follow.history import History
from rayft.transfer.follow.pgoutput import lsn_number, lsn_text, status_update
from rayft.transfer.sources.address import SourceAddress, library, reading
from rayft.transfer.sources.postgresql import libpq_url, session_settings

# Silence the driver's warning about the rest of a failed pipeline: it raises the failure, too.
logging.getLogger("psycopg").addHandler(logging.NullHandler())

FAILOVER_VERSION: Final = 170_000  # the first one whose standbys can copy a slot
_SILENCE_SECONDS_MAX: Final = 60.0
_WAITING_SECONDS: Final = 0.5  # how often the blockers of a waiting statement are read
_STATUS_SECONDS: Final = 5.0  # the longest pause between two status updates
_CLOCK_SECONDS: Final = 60.0  # how long a comparison of the two hosts' clocks is used
_SETTINGS: Final = {
    # The server must notice soon that a subscriber's host is gone, and release its lock.
    "tcp_keepalives_idle": "10",
    "tcp_keepalives_interval": "5",
    "tcp_keepalives_count": "4",
    "jit": "off",
}
_SLOT: Final = """
SELECT database IS NOT DISTINCT FROM current_database() AND plugin = 'pgoutput', active,
  CASE WHEN wal_status <> 'lost' THEN confirmed_flush_lsn::text END
FROM pg_replication_slots WHERE slot_name = %s
"""
# The sessions that a process waits for. Their statements may hold secrets, and are left out.
_BLOCKERS: Final = """
SELECT CASE WHEN blocker = 0 THEN 'a prepared transaction' ELSE concat(
  'the transaction of process ', blocker, ' (', concat_ws(', ', usename,
    nullif(application_name, ''), to_char(xact_start, '"since" YYYY-MM-DD HH24:MI:SS TZ')), ')') END
FROM unnest(pg_blocking_pids(%s)) AS blocker LEFT JOIN pg_stat_activity ON pid = blocker
"""
_WAITERS: Final = """
SELECT pid FROM pg_locks
WHERE NOT granted AND locktype = 'relation' AND %s = ANY(pg_blocking_pids(pid))
"""
# The transient classes of SQLSTATE: a lost connection, a deadlock, exhausted resources, an object
# in use, a lock timeout, and a shutdown.
_TRANSIENT_STATES: Final = ("08", "40", "53", "55006", "55P03", "57")


class _SlotRow(NamedTuple):
    """A row of the query ``_SLOT``."""

    is_ours: bool  # whether it is a pgoutput slot of this database
    is_active: bool
    position: str | None  # None if the slot has lost log that it needs


def _driver() -> Any:
    return library("psycopg", "Following PostgreSQL", "'psycopg[binary]'")


@contextmanager
def source_errors(address: SourceAddress) -> Iterator[None]:
    """Convert the driver's transient errors to ``Interrupted``, and others to ``FileProblem``."""
    driver = _driver()
    try:
        yield
    except driver.Error as error:
        reason = " ".join(address.without_secrets(str(error)).split())
        is_lost = error.sqlstate is None and isinstance(error, driver.OperationalError)
        is_transient = is_lost or (error.sqlstate or "").startswith(_TRANSIENT_STATES)
        raise (Interrupted if is_transient else FileProblem)(f"{address}: {reason}") from None


def primary_of(address: SourceAddress) -> SourceAddress:
    """Return an address that connects to the primary, if it lists several hosts."""
    if "," not in address.host or "target_session_attrs" in address.parameters:
        return address
    parameters = filter(None, [address.query, "target_session_attrs=primary"])
    return replace(address, query="&".join(parameters))


def is_up(address: SourceAddress) -> bool:
    """Whether a server accepts connections, although it may refuse this login."""
    pq = _driver().pq
    return pq.PGconn.ping(libpq_url(address).encode()) not in (pq.Ping.REJECT, pq.Ping.NO_RESPONSE)


def connected(address: SourceAddress, **parameters: str) -> Any:
    """Open a connection of psycopg that commits each statement. Raises ``FileProblem``."""
    driver = _driver()
    with reading(str(address), address):
        connection = driver.connect(
            libpq_url(address),
            autocommit=True,
            prepare_threshold=None,
            tcp_user_timeout=int(_SILENCE_SECONDS_MAX * 1000),
            **parameters,
        )
        try:
            if not parameters and _is_pooled(connection, address):
                raise FileProblem(
                    f"{address} seems to be a connection pooler, such as PgBouncer. Give the "
                    "address of PostgreSQL itself. Nothing was written"
                )
            settings = session_settings(connection.info.server_version) | _SETTINGS
            connection.execute("".join(f"SET {n} = '{value}';" for n, value in settings.items()))
        except BaseException:
            connection.close()
            raise
        return connection


def _is_pooled(connection: Any, address: SourceAddress) -> bool:
    """Whether other clients may get this session, and with it the subscriber's settings and lock.

    Any proxy may announce its own process id, but a pooler also refuses or drops startup options.
    """
    if connection.execute("SELECT pg_backend_pid()").fetchone()[0] == connection.info.backend_pid:
        return False
    options = f"{connection.info.options} -c rayft.probe=on"
    try:
        with _driver().connect(libpq_url(address), options=options) as probe:
            return not probe.execute("SELECT current_setting('rayft.probe', true)").fetchone()[0]
    except connection.OperationalError:
        return True


class Replication:
    """The connections to a source, and the operations on its replication slot.

    Methods raise the driver's errors; see ``source_errors``.
    """

    def __init__(self, address: SourceAddress, slot: str) -> None:
        self.address = primary_of(address)
        self.slot = slot
        self.sql = connected(self.address)
        self._sql_process = self.sql.execute("SELECT pg_backend_pid()").fetchone()[0]
        self._sender: Any = None  # the replication connection, served by a WAL sender
        self._sender_process = 0
        self.is_sql_busy = False  # whether another thread is using ``sql``
        self._clock_offset = 0.0  # ``time.monotonic`` minus the source's clock
        self._clocks_compared_at = -math.inf
        self._confirmed = 0  # the position that the next status update reports
        self._heard_at = self._reported_at = 0.0

    def close(self) -> None:
        for connection in filter(None, (self._sender, self.sql)):
            connection.close()

    def connect_sender(self) -> None:
        """Open the connection that creates and streams the slot. Raises ``FileProblem``."""
        self._sender = connected(self.address, replication="database")
        self._sender_process = self._sender.execute("SELECT pg_backend_pid()").fetchone()[0]

    def run_cancellable[T](
        self, work: Callable[[], T], on_wait: Callable[[str], None], *, on_sender: bool = False
    ) -> T:
        """Run statements that may wait for locks, and tell ``on_wait`` who holds those.

        If ``on_wait`` raises, the statements are cancelled.
        """
        connection = self._sender if on_sender else self.sql
        process = self._sender_process if on_sender else self._sql_process
        with ThreadPool(1) as thread, ExitStack() as stack:
            self.is_sql_busy = not on_sender
            outcome = thread.submit(work)
            observer = None  # a further connection, which asks who blocks this one
            try:
                while not wait([outcome], _WAITING_SECONDS).done:
                    if observer is None:
                        observer = _driver().connect(libpq_url(self.address), autocommit=True)
                        stack.callback(observer.close)
                    on_wait(", ".join(text for (text,) in observer.execute(_BLOCKERS, [process])))
            finally:
                while not outcome.done():
                    with suppress(connection.Error):
                        connection.cancel_safe(timeout=_STATUS_SECONDS)
                    wait([outcome], _WAITING_SECONDS)
                self.is_sql_busy = False
        on_wait("")
        return outcome.result()

    def blocks_others(self, process: int) -> bool:
        """Whether some session waits for a table that a server process has locked."""
        return bool(self.sql.execute(_WAITERS, [process]).fetchone())

    def local_time(self, unix_time: float) -> float:
        """Convert a time of the source's clock to that of ``time.monotonic``."""
        if time.monotonic() > self._clocks_compared_at + _CLOCK_SECONDS:
            self._clocks_compared_at = time.monotonic()
            query = "SELECT extract(epoch FROM clock_timestamp())::float8"
            self._clock_offset = self._clocks_compared_at - self.sql.execute(query).fetchone()[0]
        return unix_time + self._clock_offset

    def lock(self) -> bool:
        """Reserve the slot until ``close``. Returns False if another subscriber has it."""
        key = int.from_bytes(hashlib.sha256(f"rayft {self.slot}".encode()).digest()[:7])
        holder = self._sender or self.sql
        return bool(holder.execute(f"SELECT pg_try_advisory_lock({key})").fetchone()[0])

    def identify(self) -> History:
        system, timeline, _, database = self._sender.execute("IDENTIFY_SYSTEM").fetchone()
        return History(f"{system} {database}", str(timeline))

    def database_id(self) -> str:
        """Return an id that changes if the database is recreated, but not in a failover."""
        query = "SELECT oid FROM pg_database WHERE datname = current_database()"
        return f"{self.identify().source} {self.sql.execute(query).fetchone()[0]}"

    def log_end(self) -> int:
        return lsn_number(self.sql.execute("SELECT pg_current_wal_flush_lsn()::text").fetchone()[0])

    def slot_position(self) -> int | None:
        """Return the position from which the slot has all changes, or None if it is lost."""
        slot = self._find_slot()
        return lsn_number(slot.position) if slot and slot.position else None

    def _find_slot(self) -> _SlotRow | None:
        """Return the slot, if it exists. Raises ``FileProblem`` if it is another program's."""
        row = self.sql.execute(_SLOT, [self.slot]).fetchone()
        slot = _SlotRow(*row) if row else None
        if slot and not slot.is_ours:
            raise FileProblem(
                f"the replication slot {self.slot} belongs to another database or program. Choose "
                f"another name with {option('slot')}"
            )
        return slot

    def slots(self) -> list[str]:
        """Return the names of all replication slots of the source's database."""
        query = "SELECT slot_name FROM pg_replication_slots WHERE database = current_database()"
        return sorted(name for (name,) in self.sql.execute(query))

    def drop_slot(self) -> bool:
        """Drop the slot, and return whether it existed."""
        if found := self._find_slot():
            self.sql.execute("SELECT pg_drop_replication_slot(%s)", [self.slot])
        return bool(found)

    def create_slot(self, on_wait: Callable[[str], None]) -> tuple[int, str]:
        """Replace the slot. Returns its position, and the name of a snapshot at that position.

        This waits for the open transactions. The snapshot lasts until ``release_snapshot``.
        """
        self.drop_slot()
        self._sender.execute("SET lock_timeout = 0")  # waiting here blocks nobody else
        can_fail_over = self.sql.info.server_version >= FAILOVER_VERSION
        options = "(SNAPSHOT 'export', FAILOVER true)" if can_fail_over else "EXPORT_SNAPSHOT"
        command = f'CREATE_REPLICATION_SLOT "{self.slot}" LOGICAL pgoutput {options}'
        cursor = self.run_cancellable(
            lambda: self._sender.execute(command), on_wait, on_sender=True
        )
        _, position, snapshot, _ = cursor.fetchone()
        return lsn_number(position), snapshot

    def release_snapshot(self) -> None:
        """Let the source vacuum again. Any command ends an exported snapshot."""
        self._sender.execute("SELECT")

    def start(self, position: int) -> None:
        """Begin to stream the transactions that committed after ``position``."""
        options = f"proto_version '1', publication_names '{self.slot}'"
        command = f'START_REPLICATION SLOT "{self.slot}" LOGICAL {lsn_text(position)} ({options})'
        result = self._sender.pgconn.exec_(command.encode())
        if result.status != _driver().pq.ExecStatus.COPY_BOTH:
            raise self._failure(result)
        self.sql.prepare_threshold = 1  # each batch repeats the same few queries
        self._heard_at = time.monotonic()
        self.confirm(position)

    def receive(self, timeout: float) -> bytes | None:
        """Return the next message, or None if none has arrived within ``timeout`` seconds."""
        link = self._sender.pgconn
        now = time.monotonic()
        if now - self._reported_at > _STATUS_SECONDS:
            self.report(wants_reply=True)
        # This read does not block. The size is 0 if nothing has arrived, and negative at the end.
        size, data = link.get_copy_data(1)
        if not size:
            with selectors.DefaultSelector() as selector:
                selector.register(link.socket, selectors.EVENT_READ)
                selector.select(timeout)
            link.consume_input()
            size, data = link.get_copy_data(1)
        if size > 0:
            self._heard_at = now
            return bytes(data)
        if size < 0:
            raise self._failure(link.get_result())
        if now - self._heard_at > _SILENCE_SECONDS_MAX:
            raise Interrupted(f"{self.address} has been silent for {_SILENCE_SECONDS_MAX:.0f} s")
        return None

    def _failure(self, result: Any) -> Exception:
        """Make the exception for an ended stream. No SQLSTATE counts as a lost connection (08)."""
        field = _driver().pq.DiagnosticField
        state = ((result and result.error_field(field.SQLSTATE)) or b"08").decode()
        message = (result and result.error_field(field.MESSAGE_PRIMARY)) or b"the stream has ended"
        kind = Interrupted if state.startswith(_TRANSIENT_STATES) else RefreshNeeded
        return kind(f"{self.address}: {message.decode(errors='replace')}")

    def confirm(self, position: int) -> None:
        """Let the source discard its log up to ``position``, which the graph must have stored."""
        self._confirmed = position
        self.report()

    def report(self, *, wants_reply: bool = False) -> None:
        """Send a status update with the confirmed position to the source."""
        link = self._sender.pgconn
        link.put_copy_data(status_update(self._confirmed, time.time(), wants_reply=wants_reply))
        link.flush()
        self._reported_at = time.monotonic()
