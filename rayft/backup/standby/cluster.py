"""Replicates all databases of a cluster to a standby, round-robin, with one ``Standby`` each.

A *standby* is a second cluster that follows a *source* cluster, and refuses clients' writes until
it *takes over*. ``rayft follow`` calls ``StandbyCluster.run``, which repeats two things:
``_refresh`` reads the source's *directory* (its list of databases), and ``_replicate_database``
applies one batch of transactions to each database.

Every few seconds, the source's list of databases is read. Each new database is created on the
standby and copied, and settings, aliases, users and functions are synchronized. The standby's
copies are never set to read-only or stopped, since they could then receive no changes.

A part that cannot be followed (``users_and_functions.py``) refuses the first start. Later it is
reported as a problem, and the graphs are still followed: a new branch must not end the protection
of its parent.

The source's address may come to belong to another cluster, such as an empty replacement for a lost
one; ``source.py`` decides whether to follow it. If the source's change log cannot bring a copy up
to date, the database is copied again. If the source lacks a database, its copy is dropped only if
this process has replicated it from the current source.

An error in one database is reported, and the database is retried later. Replication ends only if
the default database, or the only chosen one, no longer follows the source. The lag of each database
is reported to the standby cluster (``databases/standby_reports.py``).
"""

import time
from collections.abc import Callable, Iterator
from contextlib import nullcontext, suppress
from datetime import UTC, datetime
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from msgspec import UnsetType, structs

from rayft.actors.database.databases.directory import (
    DEFAULT_DATABASE,
    DatabaseDirectory,
    DatabaseRecord,
)
from rayft.actors.database.databases.standby_reports import (
    LAGS_MAX,
    REASON_CHARS_MAX,
    Lag,
    StandbyReport,
)
from rayft.actors.database.jobs.reports import REPORT_SECONDS
from rayft.backup.files import BackupRefused
from rayft.backup.functions import Trusting
from rayft.backup.remote_directory import (
    SET_FALLBACK,
    alias_statement,
    check_server,
    in_system,
    listed,
    read_directory,
    setting_statements,
)
from rayft.backup.standby.database import (
    CopyOutdated,
    NotFollowing,
    Standby,
    StandbyProgress,
    cluster_id,
    is_transient,
    persistently,
)
from rayft.backup.standby.denials import Denials
from rayft.backup.standby.source import check_source, exchange_reports, take_overs_of
from rayft.backup.standby.users_and_functions import (
    EVERYTHING,
    FollowChoice,
    StandbyParts,
    copied_names,
)
from rayft.bolt import status as codes
from rayft.client.errors import NotReachable, QueryError
from rayft.graph.errors import ErrorText

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle

# The pause after a pass over the databases in which none was lagging.
POLL_SECONDS: Final = 0.25
# The minimum pause between two reads of the source's list of databases. After a slow read, the
# pause is ten times the duration of that read.
DIRECTORY_SECONDS: Final = 5.0
# The delay before the replication of a database is retried after a non-transient error.
AGAIN_SECONDS: Final = 30.0
# The interval for comparing a stopped source database with its copy. Even a stopped database can
# change, through a restore.
STOPPED_SECONDS: Final = 600.0


class StandbyCluster:
    """Keeps the databases of one cluster up to date with those of another.

    Args:
        source: a handle to the source cluster, at ``address``.
        target: a handle to the standby cluster.
        only: the one database to follow; empty for all.
        choice: the parts that are left out.
        trusting: gives the connection over which the standby takes functions.
    """

    def __init__(
        self,
        source: BaseHandle,
        address: str,
        target: BaseHandle,
        only: str = "",
        choice: FollowChoice = EVERYTHING,
        trusting: Trusting = nullcontext,
    ) -> None:
        self._source = source
        self._address = address
        self._target = target
        self._only = only.lower()
        self._denials = Denials(source, target)
        self._choice = choice.for_one_database() if only else choice
        self._new_parts = partial(StandbyParts, source, target, self._choice, trusting=trusting)
        self._parts = self._new_parts(None)
        self._missing_parts: list[
            Lag
        ] = []  # the users, denials, branches and functions that it lacks
        self._standbys: dict[str, Standby] = {}
        # Maps the name of each database whose replication has begun to its UUID at the source.
        self._begun_uuids: dict[str, str] = {}
        self._outdated: dict[str, str] = {}  # why a database needs a new copy
        self._lags: dict[str, Lag] = {}
        self._last_report: StandbyReport | None = None  # the newest report that the standby has
        self._report_due = 0.0  # when the next report is sent, on the monotonic clock
        self._round_ended = ""  # when the last pass over all databases ended
        self._confirmed = ""  # the code that the user has given with --confirm
        # Databases that were promoted individually (take-over). --replace does not apply to them.
        self._taken_over: set[str] = set()
        # By database name: the last error, and the time of the next attempt.
        self._failed: dict[str, tuple[str, float]] = {}
        self._stopped: set[str] = set()  # the databases that are stopped at the source
        self._compare_at: dict[str, float] = {}  # when each stopped database is next compared
        self._orphaned_copies: set[str] = (
            set()
        )  # the standby's copies of databases that the source lacks
        # The databases whose group has no leader or was lost, each with a message that says so.
        self._leaderless: dict[str, str] = {}
        self._source_cluster_id = ""  # the id of the source cluster
        self._source_take_overs: tuple[int, ...] | UnsetType = ()
        # the databases to follow, as the source last listed them
        self._source_databases = DatabaseDirectory(())
        self._directory_due = 0.0  # when the source's databases are read again; 0 for at once
        self._report: Callable[[str], None] = print
        self._replace = False

    def run(
        self, *, replace: bool, report: Callable[[str], None], confirmed: str = ""
    ) -> Iterator[StandbyProgress]:
        """Replicate forever, and yield the total lag after each pass over the databases.

        ``confirmed`` is the code from ``--confirm``, which overrides a refusal by ``check_source``.
        Raises ``NotFollowing``, ``ServerTooOld``, or a ``QueryError`` that is not transient.
        """
        self._report = report
        self._replace = replace
        self._confirmed = confirmed
        try:
            yield from persistently(self._rounds, self._on_transient_failure)
        except (NotFollowing, QueryError) as error:
            self.record_trouble(ErrorText.from_error(error).reason)
            raise

    def _on_transient_failure(self, failure: str) -> None:
        self._report(f"trying again: {failure}")
        # Reread the source's databases, since another cluster may have its address by then.
        self._directory_due = 0.0
        self.record_trouble(failure)

    def record_trouble(self, reason: str, *, is_stopped: bool = False) -> None:
        """Report to the standby cluster, if it is reachable, why replication is interrupted."""
        last = self._last_report
        if last and last.taken_over_at is None and last.source == self._address:
            since = f" (last reached at {self._round_ended})" if self._round_ended else ""
            trouble = reason[:REASON_CHARS_MAX] + since
            self._publish(structs.replace(last, trouble=trouble, is_stopped=is_stopped))

    def _publish(self, report: StandbyReport) -> None:
        with suppress(NotReachable, QueryError):  # if this fails, the standby sees a stale report
            exchange_reports(self._target, report)
            self._last_report = report
            self._report_due = time.monotonic() + REPORT_SECONDS

    def _publish_lags(self) -> tuple[Lag, ...]:
        """Return the databases' lags, and report them to the standby if a report is due."""
        lags = [*self._lags.values(), *self._missing_parts]
        lags.sort(key=lambda lag: (not lag.reason, -lag.seconds))
        report = structs.replace(
            self._new_report(self._source_cluster_id),
            time_ms=self._last_report.time_ms if self._last_report else 0,
            lags=tuple(lags[:LAGS_MAX]),
            problem_count=sum(lag.is_problem for lag in lags),
        )
        is_news = self._last_report is None or _urgent_fields(report) != _urgent_fields(
            self._last_report
        )
        if is_news or time.monotonic() >= self._report_due:
            self._publish(report)
        return tuple(lags)

    def _new_report(self, cluster: str) -> StandbyReport:
        return StandbyReport(
            self._only,
            self._address,
            cluster,
            follows_take_overs=self._source_take_overs,
            has_users=self._parts.has_users,
            left_out=self._choice.left_out,
        )

    def _refresh(self) -> None:
        """Read the source's databases, if that is due."""
        if (began := time.monotonic()) >= self._directory_due:
            copies = self._read_directory()
            seconds = max(DIRECTORY_SECONDS, 10 * (time.monotonic() - began))
            self._replicate_parts(copies)
            self._directory_due = time.monotonic() + seconds

    def _rounds(self) -> Iterator[StandbyProgress]:
        """Pass over all databases again and again, and yield the total lag after each pass."""
        while True:
            self._refresh()
            steps = [
                step
                for record in self._source_databases
                if (step := self._replicate_database(record)) is not None
            ]
            if not self._directory_due:  # a new copy gets its privileges before it is up to date
                self._refresh()
            self._round_ended = f"{datetime.now(UTC):%Y-%m-%d %H:%M:%S} UTC"
            yield StandbyProgress(
                transactions=sum(step.transactions for step in steps),
                seconds=max((step.seconds for step in steps), default=0.0),
                applied=sum(standby.applied for standby in self._standbys.values()),
                databases=len(steps),
                skipped=tuple(sorted({*self._failed, *self._stopped, *self._orphaned_copies})),
                lags=self._publish_lags(),
            )
            if not any(step.transactions for step in steps):
                time.sleep(POLL_SECONDS)

    # ----------------------------------------------------------------- one database

    def _replicate_database(self, record: DatabaseRecord) -> StandbyProgress | None:
        """Replicate one batch for a database. Returns None if it was skipped or has failed."""
        name = record.name
        _, again_at = self._failed.get(name, ("", 0.0))
        if time.monotonic() < max(again_at, self._compare_at.get(name, 0.0)):
            return None
        # Waiting for this group's leader would hold up the databases of all other groups.
        if text := self._leaderless.get(name):
            self._lags[name] = Lag(name, reason=text)
            self._note_failure(name, text, 0.0)
            return None
        try:
            progress = self._step(record)
        except (NotFollowing, QueryError, BackupRefused) as error:
            text = ErrorText.from_error(error).reason
            self._lags[name] = Lag(name, reason=text[:REASON_CHARS_MAX])
            if self._is_changed(record):
                self._directory_due = 0.0
                # Report a lag of one transaction, so that the next pass begins without a pause.
                return StandbyProgress(1, 0.0, 0)
            may_pass = isinstance(error, QueryError) and is_transient(error)
            is_essential = bool(self._only) or name == DEFAULT_DATABASE
            # Only the default database, or the only chosen one, interrupts the whole replication.
            if is_essential and (may_pass or not self._standby(name).followed()):
                raise
            self._note_failure(name, text, POLL_SECONDS if may_pass else AGAIN_SECONDS)
            return None
        self._failed.pop(name, None)
        self._lags.pop(name, None)
        if not record.online:
            self._compare_at[name] = time.monotonic() + STOPPED_SECONDS
        if progress.transactions:
            self._lags[name] = Lag(name, progress.transactions, progress.seconds)
        return progress

    def _note_failure(self, name: str, text: str, pause_seconds: float) -> None:
        if text != self._failed.get(name, ("", 0.0))[0]:
            self._report(f"{name} is not followed: {text}")
        self._failed[name] = text, time.monotonic() + pause_seconds

    def _is_changed(self, record: DatabaseRecord) -> bool:
        """Whether the source has dropped, replaced or stopped a database since it was listed."""
        current = read_directory(self._source).named(record.name)
        is_other_cluster = cluster_id(self._source) != self._source_cluster_id
        return (
            is_other_cluster
            or current is None
            or (current.uuid, current.online) != (record.uuid, record.online)
        )

    def _standby(self, name: str) -> Standby:
        if name not in self._standbys:
            self._standbys[name] = Standby(self._source, self._address, self._target, name)
        return self._standbys[name]

    def _step(self, record: DatabaseRecord) -> StandbyProgress:
        """Advance one database by a batch. Copy it first if it has no usable copy."""
        name = record.name
        standby = self._standby(record.name)
        step = standby.step if record.online else standby.compare
        if name not in self._begun_uuids:
            self._begin(record)
        if name not in self._outdated:
            try:
                return step()
            except CopyOutdated as error:
                self._outdated[name] = f"it is being copied again, because {error}"
                self._report_for(name, self._outdated[name])
        self._check_not_taken_over(name)
        self._lags[name] = Lag(name, reason=self._outdated[name])
        self._publish_lags()
        standby.copy(
            self._source_cluster_id,
            partial(self._report_for, name),
            is_stopped=not record.online,
            with_users=self._choice.users is not False,
        )
        del self._outdated[name]
        self._begun_uuids[name] = record.uuid
        self._directory_due = 0.0
        return step()

    def _begin(self, record: DatabaseRecord) -> None:
        """Create a database on the standby, block its writes, and note whether it needs a copy."""
        name = record.name
        standby = self._standby(record.name)
        self._check_not_taken_over(name)
        if name != DEFAULT_DATABASE:
            self._command("CREATE DATABASE $name IF NOT EXISTS", name=name)
        if standby.claim(replace=self._replace and name not in self._taken_over):
            self._outdated[name] = "it is being copied"
        else:
            self._report_for(name, "going on")
        self._begun_uuids[name] = record.uuid
        self._directory_due = 0.0

    def _report_for(self, name: str, text: str) -> None:
        self._report(f"{name}: {text}" if len(self._source_databases) > 1 else text)

    def _check_not_taken_over(self, name: str) -> None:
        """Refuse to copy into a cluster whose clients have been allowed to write meanwhile."""
        for known in {name, DEFAULT_DATABASE} & self._begun_uuids.keys():
            if not self._standbys[known].followed():
                raise NotFollowing(
                    f"the database '{known}' has taken over, and is no longer a standby"
                )

    # ----------------------------------------------------------------- the directory

    def _read_directory(self) -> set[str]:
        """Follow the source's list of databases, and return those that have their copies."""
        if not self._source_cluster_id:
            for db, name in ((self._source, self._address), (self._target, "The standby")):
                check_server(db, name)
        cluster = cluster_id(self._source)
        at_source = read_directory(self._source)
        at_standby = read_directory(self._target)
        if cluster != cluster_id(self._source):
            raise NotFollowing(f"the servers at {self._address} belong to different clusters")
        records = self._databases_to_follow(at_source, is_first=not self._source_cluster_id)
        if cluster != self._source_cluster_id:
            self._accept_source(cluster, [record.name for record in records])
        self._source_cluster_id = cluster
        self._source_databases = DatabaseDirectory(records)
        self._leaderless = {
            **_without_leader(self._source, at_source, "source"),
            **_without_leader(self._target, at_standby, "standby"),
            # A database of a lost group is empty at the source. The standby may have the only copy
            # of its data.
            **{one.name: "it was lost with its group" for one in at_source if one.lost_group},
        }
        # Update what is known of each database, and forget those that the source no longer has.
        self._lags = {one.name: lag for one in records if (lag := self._lag_of(one, at_standby))}
        stopped = {record.name for record in records if not record.online}
        if stopped - self._stopped:
            self._report(f"stopped at the source: {listed(sorted(stopped - self._stopped))}")
        self._stopped = stopped
        stopped_and_begun = stopped & self._begun_uuids.keys()
        self._compare_at = {n: at for n, at in self._compare_at.items() if n in stopped_and_begun}
        self._failed = {
            n: why for n, why in self._failed.items() if self._source_databases.named(n)
        }
        # Apply the source's drops, settings and aliases to the standby.
        self._check_not_taken_over(self._only or DEFAULT_DATABASE)
        if not self._only:
            self._drop_missing(at_standby)
        for record in records:
            if record.name in self._begun_uuids and record.name not in self._leaderless:
                self._copy_settings(record, at_standby)
        if (
            at_source.inherited
            and not at_standby.inherited
            and DEFAULT_DATABASE in self._begun_uuids
        ):
            self._command(SET_FALLBACK)
        return copied_names(self._source_databases, at_standby)

    def _replicate_parts(self, copies: set[str]) -> None:
        """Replicate users, denials and functions, and report each new problem."""
        missing = []
        if self._begun_uuids or self._parts.has_users:  # else the standby may yet refuse to follow
            names = {record.name for record in self._source_databases} - self._taken_over
            missing += self._parts.carry(names, copies)
        if not self._parts.are_users_current:
            missing += filter(None, [self._denials.carry(copies - self._taken_over)])
        for lag in missing:
            if lag not in self._missing_parts:
                self._report(str(lag))
        self._missing_parts = missing

    def _accept_source(self, cluster: str, names: list[str]) -> None:
        """Accept the cluster that answers at the source's address, or raise ``NotFollowing``."""
        self._only = only = names[0] if self._only else ""
        reports = exchange_reports(self._target)
        self._last_report = reports.get(only)
        last = self._last_report or reports.get("")
        if last is None and self._source_cluster_id:  # no report has reached the standby
            last = self._new_report(self._source_cluster_id)
        check_source(self._source, self._target, self._new_report(cluster), last, self._confirmed)
        # Replication resumes if the standby has followed this cluster, and has not taken over
        # since.
        is_known = last is not None and last.source_cluster_id == cluster
        resumed_report = last if last and is_known and last.taken_over_at is None else None
        take_over_ms = last.time_ms if last and last.taken_over_at is not None else 0
        parts = self._new_parts(resumed_report, replace=self._replace, take_over_ms=take_over_ms)
        if resumed_report is None:
            parts.check(names)
        self._parts = parts
        self._source_take_overs = take_overs_of(self._source)
        taken_over = {name for name, one in reports.items() if one.taken_over_at is not None}
        self._begun_uuids = {}
        self._failed = {}
        self._taken_over = taken_over - {only}

    def _lag_of(self, record: DatabaseRecord, ours: DatabaseDirectory) -> Lag | None:
        """A database's last known lag. Forgets its replication state if the standby has no copy."""
        if ours.named(record.name) is None:
            self._begun_uuids.pop(record.name, None)  # somebody may have dropped its copy
            self._standbys.pop(record.name, None)
            return self._lags.get(record.name, Lag(record.name, reason="it has no copy yet"))
        return self._lags.get(record.name)

    def _databases_to_follow(
        self, theirs: DatabaseDirectory, *, is_first: bool
    ) -> list[DatabaseRecord]:
        """The databases to follow, the default one first."""
        if not self._only:
            return sorted(theirs, key=lambda record: record.name != DEFAULT_DATABASE)
        if (record := theirs.named(self._only)) is None:
            raise NotFollowing(f"{self._address} has no database '{self._only}'")
        others = [other.name for other in theirs if other is not record]
        if others and is_first:
            self._report(f"only {record.name} is followed, and not {listed(others)}")
        return [record]

    def _drop_missing(self, ours: DatabaseDirectory) -> None:
        """Drop the copies of databases that the source has certainly dropped or renamed."""
        kept = set()
        online = {record.name for record in ours if record.online} - self._leaderless.keys()
        uncopied = {
            one.uuid for one in self._source_databases if self._lags.get(one.name, Lag("")).reason
        }
        for name in online - {record.name for record in self._source_databases}:
            if not Standby(self._source, self._address, self._target, name).followed():
                continue  # the database belongs to the standby itself
            if self._begun_uuids.get(name) in uncopied:
                # The database was renamed, and its copy with the new name is not complete yet.
                continue
            if name in self._begun_uuids and self._is_gone(name):
                self._check_not_taken_over(name)
                self._command("DROP DATABASE $name IF EXISTS CASCADE ALIASES", name=name)
                del self._begun_uuids[name], self._standbys[name]
                self._report(f"{name}: dropped, as at the source")
            else:
                kept.add(name)
        if kept - self._orphaned_copies:
            names = listed(sorted(kept - self._orphaned_copies))
            self._report(f"the source lacks {names}. DROP DATABASE removes the copy that is here")
        self._orphaned_copies = kept

    def _is_gone(self, name: str) -> bool:
        """Whether the source's leader confirms that no database has this name any more.

        SHOW DATABASES is no proof, because a server answers it even without a leader.
        """
        try:
            ((found,),) = self._source.use(name).query("CALL db.info() YIELD name")
        except QueryError as error:
            if error.code != codes.DATABASE_NOT_FOUND:
                raise
            return cluster_id(self._source) == self._source_cluster_id
        return bool(found != name)  # the name has become an alias

    def _copy_settings(self, record: DatabaseRecord, ours: DatabaseDirectory) -> None:
        """Give the standby's copy the settings and aliases of the source's database."""
        present = ours.named(record.name)
        if present is None:
            return
        wanted = structs.replace(
            record, online=present.online, read_only=present.read_only, capture=present.capture
        )
        statements = list(setting_statements(present, wanted))
        is_alike = not statements and present.aliases == record.aliases
        if is_alike or not self._standbys[record.name].followed():
            return
        for statement in statements:
            self._command(statement, name=record.name)
        for alias in set(present.aliases) - set(record.aliases):
            holder = self._source_databases.named(alias)
            # An alias that the source has moved to another database is not dropped. It is
            # redirected when that database is synchronized.
            if holder is None or holder.name == alias:
                self._command("DROP ALIAS $alias IF EXISTS FOR DATABASE", alias=alias)
        for alias in set(record.aliases) - set(present.aliases):
            holder = ours.named(alias)
            if holder is None or holder.name != alias:
                self._command(alias_statement(ours, alias), alias=alias, name=record.name)

    def _command(self, statement: str, **parameters: Any) -> None:
        in_system(self._target, statement, **parameters)


def _without_leader(db: BaseHandle, directory: DatabaseDirectory, side: str) -> dict[str, str]:
    """Map each database whose group has no leader to a message. The first group is not checked."""
    if not (additional := [record for record in directory if record.group]):
        return {}
    rows = in_system(db, "SHOW DATABASES")
    without_writer = {row["name"] for row in rows} - {row["name"] for row in rows if row["writer"]}
    waiting = (record for record in additional if record.name in without_writer)
    return {one.name: f"group {one.group} of the {side} has no leader" for one in waiting}


def _urgent_fields(report: StandbyReport) -> tuple[object, ...]:
    """Extract the fields of a report that trigger an immediate update when they change."""
    problems = {(lag.name, lag.reason) for lag in report.lags if lag.is_problem}
    return report.source_cluster_id, report.trouble, report.problem_count, problems
