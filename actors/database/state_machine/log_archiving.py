"""Answers ``BACKUP LOG`` on the leader, so that an external program can archive the log.

An external archiver polls for the committed entries after those that it has, and reports up to
which index it has stored them durably. The leader periodically records that index in the log
(``log_commands.LogArchived``). So all servers keep the unarchived entries, up to a limit
(``storage/compaction.py``), and a new leader can continue. These records have timestamps like all
entries, so they show up to when an archive is complete, even if nobody writes.
"""

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Protocol

from rayft._lazy_modules import LazyModule
from rayft.actors.base.confinement import MACHINE, confined_to
from rayft.actors.database.execution.context import RequestContext, parameters_of
from rayft.actors.database.execution.responder import Responder
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.execution.wall_clock import WallClock
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.commit.writer import Writer
from rayft.actors.database.state_machine.committed_entries import EntriesAsked, EntriesFound
from rayft.actors.database.state_machine.log_commands import (
    DigestAsked,
    JobsChanged,
    LogArchived,
    StateCopied,
    UsersChanged,
)
from rayft.actors.database.state_machine.progress import Progress
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.bolt import status as codes
from rayft.bolt.errors import BoltError
from rayft.bolt.packer import Packer
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.errors import GraphError

if TYPE_CHECKING:
    from rayft.actors.database.storage import log_file
else:
    log_file = LazyModule("rayft.actors.database.storage.log_file")


# The greatest number of bytes of the log in one answer.
PIECE_BYTES = 2 * 2**20
# The interval between two ``LogArchived`` entries. All servers write and sync each one.
NOTE_SECONDS = 20.0
# An archive with a greater lag may have been abandoned, so nothing waits for it.
GIVEN_UP_SECONDS = 24 * 3600.0
# An archive polls every ten seconds. The leader considers it stopped after ``SILENT_SECONDS``
# without a poll. Other servers do so when it lags by more than ``STOPPED_SECONDS``.
SILENT_SECONDS = 25.0
STOPPED_SECONDS = 90.0
# An archive gets no reports of jobs: no restore needs them.
_OF_JOBS = (JobsChanged,)
_OF_USERS = (UsersChanged, StateCopied)  # these have the hashes of passwords
_P = PrivilegeAction
# An index beyond every log, which asks for no entries.
_NOWHERE = 1 << 62
_PACKER = Packer()


class ArchivedLog(Progress, Protocol):
    """The additional fields of a ``Replica`` that log archiving reads."""

    @property
    def cluster_id(self) -> str: ...

    @property
    def whole_index(self) -> int: ...

    @property
    def archived(self) -> LogArchived: ...


@confined_to(MACHINE)
class LogArchiving:
    """Answers BackupLog requests.

    ``post`` asks the server loop for log entries.
    """

    def __init__(
        self,
        log: ArchivedLog,
        writer: Writer,
        responder: Responder,
        guard: PrivilegeGuard,
        runtime: Runtime,
        wall_clock: WallClock,
        post: Callable[[EntriesAsked], None],
    ) -> None:
        self._log = log
        self._responder = responder
        self._guard = guard
        self._runtime = runtime
        self._wall_clock = wall_clock
        self._post = post
        self._writer = writer
        # The lowest position that archivers have reported since the last ``LogArchived`` entry.
        self._pending: LogArchived | None = None
        self._proposed_at = -NOTE_SECONDS
        # The term of an archiver's last poll, and the time until which it counts as running.
        self._last_poll = -1, 0.0
        self._reported_index = 0  # the index that an archiver last reported to this server
        self.lost = 0  # the entries after this index were dropped before they were archived

    def submit(self, context: RequestContext) -> None:
        """Answer BACKUP LOG with the cluster's id, the log's start and committed entries."""
        if not self._log.leads_in(context.request.term):
            self._responder.reply(
                context, context.reply(Status.NOT_LEADER, self._log.soft_state.term)
            )
            return
        try:
            context.parameters = parameters_of(context)
            with_users = context.parameters.get("users") is True
            if with_users:
                for action in (_P.SHOW_USER, _P.SHOW_PRIVILEGE):
                    self._guard.require(context.request, action)
            after = _integer_parameter(context, "after", -1)
            index, time_ms = (
                _integer_parameter(context, name) for name in ("archived", "archived_ms")
            )
        except (GraphError, BoltError) as error:
            self._responder.fail(context, error)
            return
        # An archive that is ahead of this log belongs to another cluster. The answer tells it so.
        if 0 < index <= self._log.applied_index:
            self._record_position(LogArchived(index, time_ms))
            self._reported_index = index
            # A negative index means that the archiver wants no more entries.
            seconds = SILENT_SECONDS if after >= 0 else 0.0
            self._last_poll = self._log.leading_term, self._runtime.clock() + seconds
        cluster_id = self._log.cluster_id
        whole_index = self._log.whole_index

        def answer(found: EntriesFound) -> None:
            entries = _without_commands(found, _OF_JOBS if with_users else _OF_JOBS + _OF_USERS)
            packed = None if found.entries is None else log_file.encode_entries(entries)
            row = [cluster_id, min(found.begin, whole_index), packed]
            body = _PACKER.pack([["cluster", "begin", "entries"], [row]])
            self._responder.reply(context, context.reply(body=body))

        self._post(
            EntriesAsked(
                _NOWHERE if after < 0 else after,
                PIECE_BYTES,
                lambda found: self._runtime.run_reads(lambda: answer(found)),
            )
        )

    def _record_position(self, report: LogArchived) -> None:
        """Remember an archiver's position, and propose it once every ``NOTE_SECONDS``."""
        if self._pending is None or report.index < self._pending.index:
            self._pending = report
        now = self._runtime.clock()
        if now - self._proposed_at >= NOTE_SECONDS and self._writer.has_room():
            self._proposed_at = now
            self._writer.propose(log_commands.encode(self._pending))
            self._pending = None

    @property
    def awaited_index(self) -> int:
        """The index of the last archived entry; 0 if there is no archive or it seems abandoned."""
        archived = self._log.archived
        limit_ms = 1000 * GIVEN_UP_SECONDS
        behind_ms = self._wall_clock.earliest_ms(limit_ms) - archived.time_ms
        return archived.index if behind_ms < limit_ms else 0

    @property
    def archived_index(self) -> int:
        """Like ``awaited_index``, but with the newest report, which may not be in the log yet."""
        return self.awaited_index and max(self.awaited_index, self._reported_index)

    @property
    def has_gap(self) -> bool:
        """Whether the entries that the archive needs next were dropped."""
        return 0 < self.lost == self._log.archived.index

    @property
    def has_stopped(self) -> bool:
        """Whether no archive seems to fetch the log at present."""
        term, until = self._last_poll
        if term == self._log.leading_term:
            return self._runtime.clock() >= until
        return self._runtime.time_of_day() - self._log.archived.time_ms / 1000 > STOPPED_SECONDS


def _without_commands(found: EntriesFound, classes: tuple[type, ...]) -> Iterator[Entry]:
    """Yield the entries, with the commands of these classes replaced by one without effect."""
    first = found.first_fragment
    for entry in found.entries or ():
        first = first or entry  # the later entries of a long command may begin with any bytes
        is_command = entry.kind in (EntryKind.FRAGMENT, EntryKind.COMMAND)
        if not is_command or log_commands.class_of(first.data) not in classes:
            yield entry
        elif entry is first:
            # ``DigestAsked`` changes no data. It takes the command's place, and keeps its
            # timestamp.
            _, time_ms = log_commands.join([entry.data])
            ((_, nothing),) = log_commands.split(log_commands.encode(DigestAsked()), time_ms)
            yield entry._replace(data=nothing)
        else:
            yield entry._replace(data=b"")
        if entry.kind != EntryKind.FRAGMENT:
            first = None


def _integer_parameter(context: RequestContext, name: str, least: int = 0) -> int:
    """Read an integer parameter of a request. Raises ``GraphError`` if it is below ``least``."""
    value = context.parameters.get(name)
    if type(value) is not int or value < least:
        raise GraphError(
            f"${name} must be an Integer of at least {least}. Nothing was done.",
            code=codes.STATEMENT_ARGUMENT_ERROR,
        )
    return value
