"""Promotes a standby so that it accepts writes, and reports which data it may lack.

A take-over is never refused because of replication lag, and never waits for the source, which is
usually lost. The lag is taken from the standby's last reports. If the source is still reachable, it
is compared afterwards with the change log positions that the standby had reached.
"""

import time
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from msgspec import structs

from rayft.actors.database.databases.standby_reports import Lag, StandbyReport
from rayft.actors.database.jobs.decision import judge
from rayft.actors.database.jobs.implied import standby_job
from rayft.backup.functions import Trusting
from rayft.backup.remote_directory import read_directory
from rayft.backup.standby.database import NotFollowing, Standby
from rayft.backup.standby.denials import Denials
from rayft.backup.standby.source import exchange_reports, standbys_of
from rayft.backup.standby.users_and_functions import FollowChoice, StandbyParts, copied_names
from rayft.client.errors import QueryError

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle


@dataclass(frozen=True, slots=True)
class TakenOver:
    """The result of a take-over: the databases that now accept writes."""

    sources: dict[str, str]  # the address of each database's former source
    # For each copied database: the identifier and the number of its newest transaction.
    positions: dict[str, tuple[str, int]]
    reports: list[StandbyReport]

    @property
    def left_out(self) -> list[str]:
        """The parts that the user has chosen not to follow."""
        return sorted({part for report in self.reports for part in report.left_out or ()})

    def last_known(self) -> list[str]:
        """Describe the data that the standby may lack, according to the last reports."""
        if not self.reports:
            uncopied = (name for name in self.sources if name not in self.positions)
            return [
                "its lag is unknown",
                *(f"{n} may have no copy" for n in uncopied),
            ]
        found: list[str] = []
        for report in self.reports:
            found += judge(standby_job(report), lambda ms: time.time() - ms / 1000).problems
            found += [str(lag) for lag in report.lags if not lag.is_problem]
            if not report.trouble:
                found.append(f"what was written or denied after {report.time_text} may be missing")
            if not (report.only or report.has_users or "users" in self.left_out):
                found.append("the source's users, roles and grants were not followed")
        return found


def take_over(target: BaseHandle, only: str = "") -> TakenOver:
    """Promote all standby databases, or ``only`` one. Raises ``NotFollowing`` if none follows."""
    standbys = standbys_of(target, target, only)
    only = next(iter(standbys), only) if only else ""
    stored = exchange_reports(target).values()
    reports = [one for one in stored if not only or one.only in ("", only)]
    taken = TakenOver({}, {}, [one for one in reports if one.taken_over_at is None])
    numbers = {}
    for name, standby in standbys.items():
        numbers[name] = standby.newest()
        if standby.is_copy():
            taken.positions[name] = standby.position(), numbers[name]
        if standby.followed():
            taken.sources[name] = standby.take_over()
    for report in taken.reports:
        scope = only or report.only
        position = numbers.get(scope, 0) if scope else sum(numbers.values())
        with suppress(QueryError):  # the take-over has succeeded anyway; a later run records it
            exchange_reports(target, structs.replace(report, only=scope, taken_over_at=position))
    if not taken.sources:
        raise NotFollowing("it does not follow another database")
    return taken


def compare_with_source(
    source: BaseHandle,
    target: BaseHandle,
    taken: TakenOver,
    trusting: Trusting,
    *,
    has_all: bool,
) -> list[Lag]:
    """Copy the source's latest users and functions, and return what the standby still lacks.

    ``has_all`` is true if the standby was set up to replicate all databases.
    """
    last = taken.reports[0]
    choice = FollowChoice(**dict.fromkeys(last.left_out or (), False))
    choice = choice if has_all else choice.for_one_database()
    take_over_ms = exchange_reports(target).get("", last).time_ms
    parts = StandbyParts(source, target, choice, last, trusting, take_over_ms=take_over_ms)
    theirs, ours = (read_directory(one) for one in (source, target))
    copies = copied_names(theirs, ours)
    lags = parts.carry(taken.sources, copies)
    if not parts.are_users_current and (lag := Denials(source, target).carry(taken.positions)):
        lags.append(lag)
    for record in theirs:
        name, there = record.name, Standby(source, "", source, record.name)
        if not has_all and name not in taken.sources:
            continue
        if not record.online and name in taken.sources:
            lags.append(Lag(name, reason="possibly, since it is stopped at the source"))
        elif name not in taken.positions:
            lags.append(Lag(name, reason="it was not followed here"))
        elif not there.is_continued(taken.positions[name][0]):
            reason = "the source was reset, or no longer keeps the changes that the copy lacks"
            lags.append(Lag(name, reason=reason))
        elif behind := there.newest() - taken.positions[name][1]:
            lags.append(Lag(name, behind))
    return lags
