"""Applies the log entries in which background jobs, such as backups, report their progress.

Every server runs these handlers (``entry_handlers.py``). The module also restores the jobs that a
snapshot has stored. ``job_board.py`` is the leader's side.
"""

from typing import TYPE_CHECKING

from msgspec import convert

from rayft.actors.database.databases.standby_reports import with_report
from rayft.actors.database.jobs.implied import with_archive, with_standby
from rayft.actors.database.jobs.records import Job, Jobs
from rayft.actors.database.state_machine.log_commands import (
    JobsChanged,
    LogArchived,
    StandbyReported,
)

if TYPE_CHECKING:
    from rayft.actors.database.state_machine.replica import Replica


def change_jobs(replica: Replica, command: JobsChanged, _ours: bool) -> None:
    replica.jobs = command.change.applied_to(replica.jobs)


def note_standby(replica: Replica, command: StandbyReported, _ours: bool) -> None:
    directory = replica.databases.directory
    replica.standby = with_report(replica.standby, command.report, directory)
    replica.jobs = with_standby(replica.jobs, command.report, directory)


def note_archived(replica: Replica, command: LogArchived, _ours: bool) -> None:
    group = replica.databases.directory.group
    replica.archived = command
    replica.jobs = with_archive(replica.jobs, command.time_ms, replica.time_ms, group)


def restore_jobs(replica: Replica, stored: object) -> None:
    """Take the jobs of a snapshot. Releases up to 0.8.0 store only reports, which imply them."""
    if stored is not None:
        replica.jobs = {job.id: job for job in convert(stored, list[Job])}
        return
    jobs: Jobs = {}
    directory = replica.databases.directory
    for only in sorted(replica.standby):
        jobs = with_standby(jobs, replica.standby[only], directory)
    if (archived := replica.archived).index:
        jobs = with_archive(jobs, archived.time_ms, archived.time_ms, directory.group)
    replica.jobs = jobs
