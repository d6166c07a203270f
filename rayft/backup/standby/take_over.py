"""Promotes a standby so that it accepts writes, and reports which data it may lack.

A take-over is never refused because of replication lag, and never waits for the source, which is
usually lost. The lag is taken from the standby's last reports. If the source is still reachable, it
is compared afterwards with the change log positions that the standby had reached.

``rayft follow --take-over`` calls ``take_over``, and then tries ``compare_with_source``. A *report*
(``StandbyReport``) is the state that ``rayft follow`` last stored in the standby. A ``Lag``
describes one thing that the standby lacks.
"""

import time
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple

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


class Position(NamedTuple):
    """A database's newest transaction: its identifier in the change log, and its number."""

    change_id: str
    number: int


@dataclass(frozen=True, slots=True)
class TakenOver:
    """The result of a take-over: the databases that now accept writes."""

    sources: dict[str, str]  # the address of each database's former source
    positions: dict[str, Position]  # of each database that has a whole copy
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
        messages: list[str] = []
        for report in self.reports:
            messages += judge(standby_job(report), lambda ms: time.time() - ms / 1000).problems
            messages += [str(lag) for lag in report.lags if not lag.is_problem]
            if not report.trouble:
                messages.append(
                    f"what was written or denied after {report.time_text} may be missing"
                )
            if not (report.only or report.has_users or "users" in self.left_out):
                messages.append("the source's users, roles and grants were not followed")
        return messages


def take_over(target: BaseHandle, only: str = "") -> TakenOver:
    """Promote all standby databases, or ``only`` one. Raises ``NotFollowing`` if none follows."""
    standbys = standbys_of(target, target, only)
    # The user may have given an alias. Use the database's own name.
    only = next(iter(standbys), only) if only else ""
    stored = exchange_reports(target).values()
    reports = [one for one in stored if not only or one.only in ("", only)]
    taken = TakenOver({}, {}, [one for one in reports if one.taken_over_at is None])
    newest_transactions = {}
    for name, standby in standbys.items():
        newest_transactions[name] = standby.newest()
        if standby.is_copy():
            taken.positions[name] = Position(standby.position(), newest_transactions[name])
        if standby.followed():
            taken.sources[name] = standby.take_over()
    # Record the take-over with the transaction numbers, so that a later ``rayft follow`` can tell
    # whether anything has been written since (``source.py``).
    for report in taken.reports:
        scope = only or report.only
        position = newest_transactions.get(scope, 0) if scope else sum(newest_transactions.values())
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
    theirs = read_directory(source)
    ours = read_directory(target)
    copies = copied_names(theirs, ours)
    lags = parts.carry(taken.sources, copies)
    if not parts.are_users_current and (lag := Denials(source, target).carry(taken.positions)):
        lags.append(lag)
    for record in theirs:
        name = record.name
        at_source = Standby(source, "", source, name)  # only used to read the source's change log
        if not has_all and name not in taken.sources:
            continue
        if not record.online and name in taken.sources:
            lags.append(Lag(name, reason="possibly, since it is stopped at the source"))
        elif name not in taken.positions:
            lags.append(Lag(name, reason="it was not followed here"))
        elif not at_source.is_continued(taken.positions[name].change_id):
            reason = "the source was reset, or no longer keeps the changes that the copy lacks"
            lags.append(Lag(name, reason=reason))
        elif behind := at_source.newest() - taken.positions[name].number:
            lags.append(Lag(name, behind))
    return lags
