"""Records the progress that background jobs report, and shows their health (``jobs/DESIGN.md``).

A *job* is a program that runs beside the cluster, such as a scheduled backup or a log archiver. It
sends ``ReportJob`` requests, which ``JobBoard.submit`` checks and proposes to the log.
``JobBoard.rows`` lists the jobs for operators, and ``notes`` has their problems for SHOW SERVERS.

Reports do not wait in the queue of commands, where each would hold up the others for a round trip.
So the leader may decide on a report while the previous one is uncommitted. That is harmless,
because every report has the job's whole state.

A *stamp* is a timestamp in a job's record. A *decision* is the judgement of a job's health.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, Final

from msgspec import structs

from rayft.actors.base import metrics
from rayft.actors.base.server_notes import NoteKind, ServerNote
from rayft.actors.database.databases.directory import SEPARATOR, DatabaseRecord, not_found
from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.execution.databases import Databases
from rayft.actors.database.execution.failures import no_room
from rayft.actors.database.execution.responder import Responder
from rayft.actors.database.execution.rights import PrivilegeGuard
from rayft.actors.database.execution.runtime import Runtime
from rayft.actors.database.jobs.ages import StampAges
from rayft.actors.database.jobs.decision import JobDecision, has_lapsed, judge
from rayft.actors.database.jobs.implied import unnamed_archive_id
from rayft.actors.database.jobs.records import Job, Jobs, JobsChange, job_id, updated
from rayft.actors.database.jobs.reports import JobKind, JobReport, decode_report
from rayft.actors.database.jobs.rows import job_row
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import ForgetJob, ReportJob, Request
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.commit.entry import transaction_id
from rayft.actors.database.state_machine.commit.writer import Writer
from rayft.actors.database.state_machine.log_archiving import LogArchiving
from rayft.actors.database.state_machine.log_commands import JobsChanged
from rayft.actors.database.state_machine.progress import Progress
from rayft.bolt import status as codes
from rayft.bolt.packer import Packer
from rayft.graph.authorization.rights import Right
from rayft.graph.cypher.syntax.privileges import PrivilegeAction
from rayft.graph.errors import GraphError

# Each checkpoint contains all jobs, and each job has four series of metrics on every server.
JOBS_MAX: Final = 1_000
# The limit for a user who is no administrator. Such users also leave half of all places free.
USER_JOBS_MAX: Final = 50
# A job sends three reports a minute, and one more when its state changes.
REPORTS_PER_MINUTE_MAX: Final = 120
# The number of problems that SHOW SERVERS lists, apart from those of a standby.
NOTES_MAX: Final = 10
_LOST: Final = (
    ", and a later part is lost: no moment from then until the next backup can be restored"
)
_P: Final = PrivilegeAction
_PACKER: Final = Packer()


class JobBoard:
    """Records and shows the state of background jobs.

    Only the state machine's thread calls ``observe`` and ``submit``. Any thread may call the rest.
    """

    def __init__(
        self,
        progress: Progress,
        databases: Databases,
        writer: Writer,
        archiving: LogArchiving,
        responder: Responder,
        guard: PrivilegeGuard,
        runtime: Runtime,
    ) -> None:
        self._progress = progress
        self._databases = databases
        self._responder = responder
        self._guard = guard
        self._runtime = runtime
        self._writer = writer
        self._archiving = archiving
        self._clock = runtime.clock
        self._ages = StampAges(lambda: runtime.time_of_day(), self._clock)
        self._jobs: Jobs = {}
        # The minute of the monotonic clock, and how many reports each job has sent in it.
        self._minute = 0
        self._reports_this_minute = Counter[str]()

    def observe(self, jobs: Jobs) -> None:
        """Take the replica's jobs after each change, and begin to measure new stamps' ages."""
        if jobs is not self._jobs:
            self._jobs = jobs
            self._ages.observe(stamp for job in jobs.values() for stamp in job.stamps)

    # ----------------------------------------------------------------- showing

    def rows(self, request: Request) -> list[dict[str, Any]]:
        """Describe the jobs that a request's user may see."""
        guard = self._guard
        directory = self._databases.directory
        rows = []
        is_operator = guard.may(request, _P.SHOW_SERVER)
        for job, decision in self._decisions():
            record = None if job.database is None else directory.numbered(job.database)
            if not self._manages(request, job):
                if not is_operator:
                    continue
                if not self._sees_texts(request, job, record):
                    job = structs.replace(job, detail="", error="")
            rows.append(job_row(job, decision, record.name if record else None, directory.group))
        return rows

    def notes(self) -> list[ServerNote]:
        """The jobs' problems, as notes for SHOW SERVERS.

        The last release knows their kinds, since an unknown kind stops its rolling restart.
        """
        notes = []
        others = list[str]()
        for job, decision in self._decisions():
            if job.kind is JobKind.STANDBY:
                notes += [ServerNote(NoteKind.STANDBY, f"standby: {p}") for p in decision.problems]
            else:
                others += decision.problems
        if len(others) > NOTES_MAX:
            others[NOTES_MAX:] = [f"{len(others) - NOTES_MAX:,} more jobs have problems"]
        return notes + [ServerNote(NoteKind.STUCK, text) for text in others]

    def storage_items(self) -> list[tuple[str, float]]:
        """A standby's rows for SHOW STORAGE INFO; empty if this cluster is not a standby."""
        standbys = [pair for pair in self._decisions() if pair[0].kind is JobKind.STANDBY]
        if not standbys:
            return []
        return [
            metrics.STANDBY_HEALTHY.row(
                int(not any(decision.problems for _, decision in standbys))
            ),
            metrics.STANDBY_DATABASES_BEHIND.row(sum(job.databases_behind for job, _ in standbys)),
            metrics.STANDBY_LAG_SECONDS.row(max(job.lag_seconds for job, _ in standbys)),
        ]

    def _decisions(self) -> Iterator[tuple[Job, JobDecision]]:
        has_gap = self._archiving.has_gap
        for job in self._live_jobs():
            decision = judge(job, self._ages.age)
            if has_gap and job.kind is JobKind.ARCHIVE:
                decision = decision._replace(problems=tuple(p + _LOST for p in decision.problems))
            yield job, decision

    def _live_jobs(self) -> list[Job]:
        """The jobs that have not lapsed, and whose databases exist."""
        directory = self._databases.directory
        return [
            job
            for job in self._jobs.values()
            if (job.database is None or directory.numbered(job.database) is not None)
            and not has_lapsed(job, self._ages.age)
        ]

    def _manages(self, request: Request, job: Job) -> bool:
        """Whether a request's user is an administrator, or owns a job that has an owner."""
        guard = self._guard
        return guard.administers(request) or "" != job.owner == guard.identity(request)

    def _sees_texts(self, request: Request, job: Job, record: DatabaseRecord | None) -> bool:
        """Whether an operator may read a job's texts. Those of a follower may quote its data."""
        guard = self._guard
        if job.kind is not JobKind.POSTGRESQL:
            return True
        if record is None or not guard.may(request, _P.ACCESS, record):
            return False
        restrictions = guard.restrictions(request, record)
        return restrictions is None or not restrictions.hides

    # ----------------------------------------------------------------- changing

    def submit(self, context: RequestContext) -> None:
        """Execute ``ReportJob`` or ``ForgetJob``. The reply lists the ids of forgotten jobs."""
        request = context.request
        if not self._progress.leads_in(request.term):
            self._responder.reply(
                context, context.reply(Status.NOT_LEADER, self._progress.soft_state.term)
            )
            return
        if not self._writer.has_room():
            self._responder.reply(context, context.reply(Status.OVERLOADED))
            return
        try:
            if isinstance(request, ForgetJob):
                change = self._change_to_forget(request)
            else:
                change = self._change_for_report(context.request_as(ReportJob))
        except Exception as error:
            self._responder.fail(context, error)
            return
        reply = partial(context.reply, Status.DONE, body=_PACKER.pack(list(change.dropped)))
        if change == JobsChange():
            self._responder.reply(context, reply(self._progress.applied_index))
        else:
            payload = log_commands.encode(JobsChanged(change, transaction_id(context)))
            self._writer.propose(payload, [(context, reply)])

    def _change_to_forget(self, request: ForgetJob) -> JobsChange:
        named = (job for job in self._live_jobs() if request.job in (job.id, job.name or job.id))
        return JobsChange(dropped=tuple(job.id for job in named if self._manages(request, job)))

    def _change_for_report(self, request: ReportJob) -> JobsChange:
        """Check a job's report, and return the change that stores it and drops lapsed jobs."""
        report = decode_report(request.report)
        guard = self._guard
        record = self._authorize(request, report)
        group = self._databases.directory.group
        number = record.number if record else None
        identity = report.kind, report.name, number, guard.identity(request)
        id = job_id(*identity, group)
        current = {job.id: job for job in self._live_jobs()}
        dropped = self._jobs.keys() - current.keys() - {id}
        if (job := current.get(id)) is None:
            if report.only_if_known:
                return JobsChange()
            job = Job(id, *identity)
            dropped |= self._make_room(request, list(current.values()))
        elif (job.kind, job.name, job.database, job.owner) != identity:
            raise _refused(f"Another job has the id {id}. Give this job another name")
        self._check_rate(id)
        if (refusal := self._writer.room.disk_refusal) and not self._writer.room.has_disk_reserve():
            raise no_room(refusal)
        if report.kind is JobKind.ARCHIVE:
            dropped |= {unnamed_archive_id(group)} & current.keys()
        now_ms = int(self._runtime.time_of_day() * 1000)
        return JobsChange((updated(job, report, now_ms, self._ages.age),), tuple(sorted(dropped)))

    def _authorize(self, request: ReportJob, report: JobReport) -> DatabaseRecord | None:
        """Check that the user may do what the job does, and return its one database, if any."""
        guard = self._guard
        directory = self._databases.directory
        if report.kind is JobKind.ARCHIVE:
            guard.require(request, _P.ALL_DBMS)
            guard.require_everywhere(request, _P.BACKUP)
            return None
        if directory.group:
            raise _refused("Only an archive reports to another group than the first")
        if report.kind is JobKind.BACKUP and not report.database:
            guard.require_everywhere(request, _P.BACKUP)
            return None
        name = report.database or request.database or guard.home_database(request)
        # This group does not know the branches in other groups.
        record = directory.named(name) or directory.named(name.partition(SEPARATOR)[0])
        if record is None:
            raise not_found(name)
        need = _P.BACKUP if report.kind is JobKind.BACKUP else Right.WRITE
        guard.authorize(request, record, need)
        return record

    def _make_room(self, request: Request, jobs: Sequence[Job]) -> set[str]:
        """Check the limits for a new job, and return the ids of the jobs that give way to it."""
        guard = self._guard
        own = [job for job in jobs if job.owner == guard.identity(request)]
        if guard.administers(request):
            if len(jobs) < JOBS_MAX:
                return set()
            limit = f"A cluster records at most {JOBS_MAX:,} jobs"
            replaceable = jobs
        elif len(own) >= USER_JOBS_MAX:
            limit = f"A user may have at most {USER_JOBS_MAX} jobs"
            replaceable = own
        elif len(jobs) >= JOBS_MAX // 2:
            limit = f"Only administrators may add to {len(jobs):,} jobs"
            replaceable = own
        else:
            return set()
        ended = [job for job in replaceable if job.is_one_off and job.state.has_ended]
        if not ended:
            raise _refused(f"{limit}. Remove one with rayft jobs --forget")
        return {max(ended, key=lambda job: self._ages.age(job.reported_ms)).id}

    def _check_rate(self, id: str) -> None:
        """Count a job's report, and raise ``GraphError`` if it has sent too many this minute."""
        if (minute := int(self._clock() // 60)) != self._minute:
            self._minute = minute
            self._reports_this_minute = Counter()
        self._reports_this_minute[id] += 1
        if self._reports_this_minute[id] > REPORTS_PER_MINUTE_MAX:
            raise GraphError(
                f"A job may report at most {REPORTS_PER_MINUTE_MAX} times a minute. Nothing was "
                "done.",
                code=codes.DATABASE_UNAVAILABLE,
            )


def _refused(text: str) -> GraphError:
    return GraphError(f"{text}. Nothing was done.", code=codes.STATEMENT_ARGUMENT_ERROR)
