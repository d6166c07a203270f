"""Decides whether a standby may follow the cluster that answers at its source's address.

Following replaces and drops data on the standby. ``--replace`` allows that, but the flag may be in
a service file, and so be passed at every restart without anybody's decision. Two cases therefore
need a confirmation code that is valid only for that situation: the source is a different cluster
that lacks the standby's data; or the standby has taken over, and has been written to since.

``check_source`` makes that decision when ``rayft follow`` starts, and whenever another cluster
answers. It relies on *reports* (``StandbyReport``), which the standby cluster stores: each says
which source was followed, and whether the standby has since *taken over*, that is, begun to accept
writes.
"""

import hashlib
from typing import TYPE_CHECKING

from msgspec import UNSET, UnsetType, json

from rayft.actors.database.databases.standby_reports import Reports, StandbyReport
from rayft.backup.remote_directory import in_system, listed, read_directory
from rayft.backup.standby.database import NotFollowing, Standby, cluster_id
from rayft.bolt import status as codes
from rayft.client.errors import QueryError

if TYPE_CHECKING:
    from rayft.client.base_handle import BaseHandle

# A report lists at most this many take-overs of its source. The others need a confirmation.
TAKE_OVERS_MAX = 500


def exchange_reports(db: BaseHandle, new: StandbyReport | None = None) -> Reports:
    """Store the standby report ``new`` in a cluster, or without ``new`` return its reports."""
    ((found,),) = in_system(db, "RESTORE DATABASE STATUS", report=new and json.encode(new))
    return {} if new else json.decode(found, type=dict[str, StandbyReport])


def take_overs_of(source: BaseHandle) -> tuple[int, ...] | UnsetType:
    """The times of the take-overs that a cluster has recorded. They serve as ids.

    They are unknown to a user who may copy the source, but not restore it.
    """
    try:
        reports = exchange_reports(source).values()
    except QueryError as error:
        if error.code != codes.FORBIDDEN:
            raise
        return UNSET
    return tuple(one.time_ms for one in reports if one.taken_over_at is not None)[:TAKE_OVERS_MAX]


def standbys_of(source: BaseHandle, target: BaseHandle, only: str) -> dict[str, Standby]:
    """A ``Standby`` for each online database of the target, or just for the one named ``only``."""
    ours = read_directory(target)
    names = (one.name for one in ours if one.online and (not only or only.lower() in one.names))
    return {name: Standby(source, "", target, name) for name in names}


def check_source(
    source: BaseHandle,
    target: BaseHandle,
    wanted: StandbyReport,
    last: StandbyReport | None,
    confirmed: str,
) -> None:
    """Raise ``NotFollowing`` if following the source in ``wanted`` is unsafe and not confirmed.

    ``last`` is the standby's last report, which names its previous source.
    """
    if wanted.source_cluster_id == cluster_id(target):
        raise NotFollowing(
            f"the servers at {wanted.source} belong to the same cluster as the standby. Name "
            "another cluster as the source"
        )
    is_same_source = last is not None and last.source_cluster_id == wanted.source_cluster_id
    if last is not None and last.taken_over_at is not None:
        danger = _danger_after_take_over(source, target, last, is_same_source)
        situation = f"{last.time_ms}"
    elif is_same_source:
        return
    else:
        danger = _danger_of_unrelated_source(source, target, wanted, is_recorded=last is not None)
        situation = last.source_cluster_id if last else ""
    # The code depends on the situation, so a code left in a service file confirms no later one.
    code = hashlib.sha256(f"{wanted.source_cluster_id} {situation}".encode()).hexdigest()[:8]
    if danger and confirmed != code:
        raise NotFollowing(
            f"{danger}. To replace the data here with that of {wanted.source}, run the command "
            f"once with --replace --confirm {code}"
        )


def _danger_after_take_over(
    source: BaseHandle, target: BaseHandle, last: StandbyReport, is_known: bool
) -> str:
    """Say why it is unsafe to follow again after a take-over; empty if it is safe."""
    own_id = cluster_id(target)
    for source_report in exchange_reports(source).values():
        has_our_data = source_report.source_cluster_id == own_id and source_report.only in (
            "",
            last.only,
        )
        if (
            has_our_data
            and source_report.taken_over_at is not None
            and _is_later(source_report, last)
        ):
            return ""  # a failback: the source followed this cluster, and then took over
    # ``taken_over_at`` is the sum of the transaction numbers at the take-over. If the sum is still
    # the same, nothing has been written here since.
    positions = sum(one.newest() for one in standbys_of(source, target, last.only).values())
    if is_known and positions == last.taken_over_at:
        return ""
    return f"it took over at {last.time_text}, and may have data that no other cluster has"


def _is_later(theirs: StandbyReport, ours: StandbyReport) -> bool:
    """Whether one take-over came after another. The two clusters' clocks are the last resort."""
    if theirs.follows_take_overs is not UNSET:
        return ours.time_ms in theirs.follows_take_overs
    if ours.follows_take_overs is not UNSET and theirs.time_ms in ours.follows_take_overs:
        return False
    return theirs.time_ms > ours.time_ms


def _danger_of_unrelated_source(
    source: BaseHandle, target: BaseHandle, wanted: StandbyReport, *, is_recorded: bool
) -> str:
    """Say why it is unsafe to follow a source that is not the recorded one; empty if it is safe."""
    copies = {
        n: one for n, one in standbys_of(source, target, wanted.only).items() if one.is_copy()
    }
    not_continued = [name for name, one in copies.items() if not one.is_continued()]
    # Earlier releases stored no report. In that case, one database whose change log continues
    # proves that the source is the same.
    if not not_continued or (not is_recorded and len(not_continued) < len(copies)):
        return ""
    return (
        f"{wanted.source} {'is' if is_recorded else 'may be'} another cluster than the one that "
        "was followed, and its changes cannot be applied to the standby's copies of "
        f"{listed(not_continued)}. If the original source cluster is lost, use --take-over"
    )
