"""Archives the Raft log next to the backups, for ``rayft backup --every``.

The archived log lets a restore reach any moment between two backups. ``start`` runs a thread that
calls ``turn`` every few seconds. The backup schedule calls ``before_backup`` and ``backup_made``
around each backup, and makes an extra backup when ``wants_backup`` is set. A *chain* is a sequence
of log files without a gap, and a *denial* is a DENY privilege.

``LogArchiver`` fetches new committed entries from the cluster's leader, and appends them to the
newest log file. Each append rewrites that file. A new file begins when the current one is large
enough, or when a backup is made. All servers have the same entries at the same indexes, so
archiving continues without a gap after a leader change or a restart of the command.

A backup is made on a server that has applied all entries archived so far, and the next log file
names the backup (``LogHead.backup``). If the servers discard entries before they are archived, the
chain of log files ends, and the next chain needs a new backup (``wants_backup``).

Three operations also request a new backup, because not every backup can replay them. A reset of a
database needs a backup that is older than the state it returns to. A restore, and a move from
another group, need a backup from before their upload began.

Changes of users and roles are archived, since they hold denials. The hashes of passwords are
blanked unless the schedule saves users.
"""

import threading
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext, suppress
from contextvars import copy_context
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from io import BytesIO

from rayft.actors.database.auth.passwords import blank_hashes
from rayft.actors.database.jobs.reports import JobState
from rayft.actors.database.state_machine.committed_entries import CommandAssembler, whole_count
from rayft.actors.database.state_machine.log_commands import (
    MoveAdvanced,
    RestoreEnded,
    StateCopied,
    UsersChanged,
    class_of,
    decode,
    is_reset,
)
from rayft.actors.database.storage.backup_file import BackupHead
from rayft.actors.database.storage.log_file import (
    LogHead,
    decode_entries,
    encode_entries,
    pack,
    read_log_head,
    write_log_file,
)
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.backup.file_names import log_name_at, made_at
from rayft.backup.files import HEAD_BYTES_MAX, BackupRefused
from rayft.backup.job_progress import JobProgress
from rayft.backup.locations import Location
from rayft.graph.errors import CorruptionError

# The archiving interval. If the cluster and the archiver's host fail together, the transactions
# since the last run are lost.
INTERVAL_SECONDS = 10.0
LAST_TURN_SECONDS_MAX = 5.0  # how long ``stop`` waits for the last entries to be archived
# A new log file begins at this size, because each append rewrites the whole file.
FILE_BYTES = 1 * 2**20
# The limit on the entries that are buffered in memory before they are written.
WAITING_BYTES = 16 * 2**20
SECTION_BYTES = 4 * 2**20  # a log file consists of sections, each with entries of about this size


@dataclass(frozen=True, slots=True)
class AnswerOfLog:
    """The row with which the leader answers ``BACKUP LOG``."""

    cluster_id: str
    begin: int  # the log index after which a new chain would begin
    entries: bytes | None  # None if the log cannot be continued from the requested index


# Runs ``BACKUP LOG`` with the arguments (after, archived, archived_ms): it asks for the entries
# after the index ``after``, or for none with -1, and tells the leader the index and the time up to
# which the log is archived. Raises ``BackupRefused``.
AskLog = Callable[[int, int, int], AnswerOfLog]
# A context within which a job's progress is reported to its cluster.
ReportedJob = AbstractContextManager[JobProgress | None]


class LogArchiver:
    """Copies one Raft group's committed log entries into log files in a backup folder.

    ``report`` is called when archiving fails, and when it recovers. The archiver's thread runs
    within the context manager ``job``.
    """

    def __init__(
        self,
        location: Location,
        ask: AskLog,
        *,
        report: Callable[[str], None],
        with_passwords: bool = False,
        job: ReportedJob | None = None,
        now: Callable[[], datetime] = lambda: datetime.now(UTC),
    ) -> None:
        self._location = location
        self._ask_log = ask
        self._report = report
        self._with_passwords = with_passwords
        self._job = job or nullcontext()
        self._now = now
        self._lock = threading.Lock()
        self._stopped = threading.Event()
        self._thread: threading.Thread | None = None
        self._has_finished = False  # whether that thread has archived the last entries
        self._head: LogHead | None = None  # the header of the file that is being written
        self._name = ""  # the name of that file
        self._sections: list[bytes] = []  # the sections that the file has so far
        self._unwritten: list[Entry] = []  # entries that are fetched but not yet written
        self._last_error = ""  # why the last attempt failed; empty if it succeeded
        self._latest_ms = 0  # the proposal time of the last archived entry
        # Whether the archived log continues from the backup in progress: the cluster answered when
        # that backup began, and no new chain of log files has begun since.
        self._can_link_backup = False
        self._newest_backup_is_unlinked = (
            False  # the archived log does not continue from the newest backup
        )
        self._reset_index = 0  # the index of the newest entry that has reset or restored a database
        self.wants_backup = False  # nothing can be restored from this log until a backup exists

    @property
    def archived(self) -> int:
        """The last log index that is archived; 0 before anything is."""
        return self._head.last if self._head else 0

    @property
    def archived_until(self) -> float:
        """The proposal time of the last archived entry, in seconds since 1970."""
        return self._latest_ms / 1000

    def start(self) -> None:
        """Start archiving in a thread until ``stop``."""

        def work() -> None:
            with self._job as progress:
                self._publish_progress(progress)
                is_last = False
                while not is_last:
                    is_last = self._stopped.wait(INTERVAL_SECONDS)
                    self.turn()
                    self._publish_progress(progress)
                with self._lock, suppress(BackupRefused):
                    # Report the final archived index, so that no erasure keeps waiting for the
                    # archiver.
                    self._ask_log(-1, self.archived, self._latest_ms)
                self._has_finished = True

        self._thread = threading.Thread(
            target=work, name="log-archive", daemon=True, context=copy_context()
        )
        self._thread.start()

    def _publish_progress(self, progress: JobProgress | None) -> None:
        if progress is not None and self._last_error:
            progress.fail(self._last_error)
        elif progress is not None:
            progress.succeed(JobState.RUNNING)

    def stop(self) -> None:
        """Archive the last entries and stop, without waiting long for an unresponsive cluster."""
        self._stopped.set()
        if self._thread is not None:
            self._thread.join(LAST_TURN_SECONDS_MAX)
            if not self._has_finished:
                self._report(
                    "the newest transactions are not archived: the next start archives them"
                )

    def abandon(self) -> None:
        """Stop without a report, because the log's group was dropped."""
        self._report = lambda text: None
        self._stopped.set()

    def turn(self) -> None:
        """Archive the entries committed so far. A failure is reported once, and retried."""
        with self._lock:
            try:
                self._fetch_and_write()
            except Exception as error:  # the thread must survive any error
                text = str(error).rstrip(".") or type(error).__name__
                if text != self._last_error:
                    self._report(f"the log is not archived at present: {text}")
                self._last_error = text
                return
            if self._last_error:
                self._report("the log is archived again")
            self._last_error = ""
            is_reset_since_backup = self._reset_index > self._current_head.backup_index
            self.wants_backup |= self._newest_backup_is_unlinked or is_reset_since_backup

    def before_backup(self) -> None:
        """Check which cluster answers now, so that no backup is linked to another cluster's log."""
        self.turn()
        with self._lock:
            self._can_link_backup = not self._last_error

    def backup_made(self, name: str, made: BackupHead) -> str:
        """Link the archived log to a new backup, made by a server that had applied ``archived``.

        Returns the id of the log's cluster, or an empty string if the log cannot be linked to this
        backup. In that case another backup is requested as soon as archiving works.
        """
        with self._lock:
            self.wants_backup = False
            self._newest_backup_is_unlinked = not self._can_link_backup
            if self._head is None or self._newest_backup_is_unlinked:
                return ""
            try:
                self._write()
                # Servers report the creation time in UTC.
                created = datetime.fromisoformat(made.created).replace(tzinfo=UTC)
                made_ms = int(created.timestamp() * 1000)
                self._next_file(
                    replace(self._head, backup=name, backup_index=made.index, backup_ms=made_ms)
                )
                self._write(even_if_empty=True)
            except BackupRefused as error:  # the next log file will name the backup
                self._report(f"the log is not archived at present: {error}")
            return self._current_head.cluster_id

    def backup_missed(self) -> None:
        """Record that the new backup lacks this log's group.

        Another backup is requested when the group is reachable again.
        """
        self.wants_backup = False
        self._newest_backup_is_unlinked = bool(self._last_error)

    @property
    def is_failing(self) -> bool:
        """Whether the last attempt to archive the log has failed."""
        return bool(self._last_error)

    def skip_backup(self) -> None:
        """Record that the archived log will not be linked to the backup that begins now.

        While archiving fails, this is called instead of ``before_backup``, which would wait for a
        leader.
        """
        self._can_link_backup = False

    # ----------------------------------------------------------------- following

    def _fetch_and_write(self) -> None:
        """Fetch new entries from the leader and write them, until the leader has no more."""
        if self._head is None:
            self._resume()
        self._write()  # retry entries whose write has failed
        while True:
            head = self._current_head
            after = self._unwritten[-1].index if self._unwritten else head.last
            answer = self._ask_log(after, head.last, self._latest_ms)
            if answer.entries is None or answer.cluster_id != head.cluster_id:
                # The log does not continue where the archive ends.
                self._write()
                self._begin_chain(answer)
                continue
            entries = list(decode_entries(answer.entries))
            if entries and entries[0].index != after + 1:
                raise CorruptionError(
                    f"log entry {after + 1} was requested, but the server sent a different one"
                )
            self._unwritten += entries
            if not entries or sum(len(entry.data) for entry in self._unwritten) >= WAITING_BYTES:
                self._write()
            if not entries:
                return

    @property
    def _current_head(self) -> LogHead:
        """The header of the current log file, which must have been begun."""
        assert self._head is not None
        return self._head

    def _resume(self) -> None:
        """Resume after the newest log file, if there is one."""
        names = self._location.log_names()
        if not names:
            self._begin_chain(self._ask_log(-1, 0, 0))
            return
        try:
            last = read_log_head(self._location.read(names[-1], HEAD_BYTES_MAX))
        except CorruptionError as error:
            raise BackupRefused(
                f"{names[-1]} is damaged: {error.message}. Move it to another directory"
            ) from error
        self._name = names[-1]
        self._latest_ms = last.latest_ms
        self.wants_backup = not last.backup
        self._next_file(last)

    def _begin_chain(self, answer: AnswerOfLog) -> None:
        """Begin a new chain of log files at the log's current position."""
        if self._head is not None:
            since = datetime.fromtimestamp(self._latest_ms // 1000, UTC)
            reason = (
                "the address belongs to another cluster now"
                if answer.cluster_id != self._head.cluster_id
                else "the servers dropped a part of the log before it was archived"
            )
            self._report(
                f"the archive of the log has a gap: {reason}. No moment between "
                f"{since:%Y-%m-%d %H:%M:%S} UTC and the next backup can be restored. That backup "
                "is made now"
            )
        self._unwritten = []
        self._can_link_backup = False
        self._reset_index = 0
        self._latest_ms = int(self._now().timestamp() * 1000)
        self.wants_backup = True
        self._next_file(LogHead(answer.cluster_id, answer.begin, answer.begin))

    # ----------------------------------------------------------------- writing

    def _next_file(self, last: LogHead) -> None:
        """Start a new log file. ``last`` is the header of the previous one."""
        now = self._now()
        name = log_name_at(now, last.last + 1)
        if name <= self._name:  # files are read in the order of their names
            name = log_name_at(made_at(self._name) + timedelta(seconds=1), last.last + 1)
        self._name = name
        self._sections = []
        self._head = replace(last, after=last.last, count=0, earliest_ms=0, latest_ms=0)

    def _write(self, *, even_if_empty: bool = False) -> None:
        """Write the buffered entries to the log file, up to the last complete command.

        If the write fails, they stay buffered. Waiting for complete commands keeps a staged write
        set in the same file as its transaction.
        """
        complete_count = whole_count(self._unwritten)
        if not complete_count and not even_if_empty:
            return
        ready = (
            self._unwritten[:complete_count]
            if self._with_passwords
            else _without_passwords(self._unwritten[:complete_count])
        )
        head = _with_entries(self._current_head, ready)
        sections = self._sections + [pack(data) for data in _encoded_sections(ready)]
        self._location.write(self._name, write_log_file(head, sections))
        self._head = head
        self._sections = sections
        self._unwritten = self._unwritten[complete_count:]
        for command in CommandAssembler().of(ready):
            self._latest_ms = command.time_ms or self._latest_ms
            if _needs_backup(command.payload):
                self._reset_index = command.index
        if sum(map(len, sections)) >= FILE_BYTES:
            self._next_file(head)


def _needs_backup(payload: bytes) -> bool:
    """Whether a command calls for a new backup, as it may depend on entries before the last one."""
    if class_of(payload) is MoveAdvanced:
        command = decode(payload)
        return isinstance(command, MoveAdvanced) and command.manifest is not None
    return is_reset(payload) or class_of(payload) is RestoreEnded


def _without_passwords(entries: list[Entry]) -> list[Entry]:
    """Blank the password hashes in the entries of complete commands. A hash may span entries."""
    entries = entries.copy()
    # A large command is split into FRAGMENT entries and a last COMMAND entry. Blanking keeps the
    # length, so the result is cut at the same offsets again.
    command_positions = []
    for position, entry in enumerate(entries):
        if entry.kind in (EntryKind.FRAGMENT, EntryKind.COMMAND):
            command_positions.append(position)
        if entry.kind in (EntryKind.COMMAND, EntryKind.NOOP):
            if command_positions and class_of(entries[command_positions[0]].data) in (
                UsersChanged,
                StateCopied,
            ):
                data = BytesIO(
                    blank_hashes(b"".join(entries[one].data for one in command_positions))
                )
                for one in command_positions:
                    entries[one] = entries[one]._replace(data=data.read(len(entries[one].data)))
            command_positions = []
    return entries


def _with_entries(head: LogHead, entries: list[Entry]) -> LogHead:
    """The header of a log file after ``entries`` have been added to it."""
    if not entries:
        return head
    times = [command.time_ms for command in CommandAssembler().of(entries) if command.time_ms]
    known = [head.earliest_ms, head.latest_ms] if head.count else []
    return replace(
        head,
        last=entries[-1].index,
        count=head.count + len(times),
        earliest_ms=min(times + known, default=0),
        latest_ms=max(times + known, default=0),
    )


def _encoded_sections(entries: list[Entry]) -> list[bytes]:
    """Encode entries in pieces that each fit one section of a log file."""
    pieces: list[bytes] = []
    start = size = 0
    for number, entry in enumerate(entries):
        size += len(entry.data)
        if size >= SECTION_BYTES:
            pieces.append(encode_entries(entries[start : number + 1]))
            start = number + 1
            size = 0
    if start < len(entries):
        pieces.append(encode_entries(entries[start:]))
    return pieces
