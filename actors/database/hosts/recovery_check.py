"""Decides whether ``rayft recover`` may make a new cluster from a data directory.

The decision follows from the diagnosis of the directory's group (``diagnosis.py``). A recovery is
refused while that group still works, and when another host has data that the directory lacks.

In the functions below, ``found`` is that diagnosis, and ``own`` is the log of the directory.
"""

from msgspec import Struct

from rayft.actors.database.hosts.diagnosis import Diagnosis, NewerData
from rayft.actors.database.hosts.next_step import newer_text, recovery_command
from rayft.actors.database.hosts.report import LogReport
from rayft.actors.database.hosts.states import RULES, Outlook, State

# The value of ``--discard-newer`` that gives up data which a host has, but does not describe.
UNKNOWN = "unknown"
_FOR_COPIES = "To make a separate cluster of a copy, add --copy."


class RecoveryCheck(Struct, frozen=True):
    """Says whether a recovery may proceed, and whose data it would discard."""

    refusal: str = ""  # why the recovery must not go on; empty if it may
    is_copy: bool = False  # the directory's own server runs elsewhere
    discarded: tuple[str, ...] = ()  # a sentence about each host whose data the operator gives up


def check_recovery(
    found: Diagnosis, own: LogReport, discards: str = "", before_entry: int = 0
) -> RecoveryCheck:
    """Judge the recovery of a stopped server's log.

    Args:
        found: the diagnosis of the log's cluster and group.
        own: the log that is to be recovered.
        discards: the value of ``--discard-newer``, or "".
        before_entry: the index from which on the operator discards all entries anyway, or 0.
    """
    running = [one.log.server_id for one in found.replicas if one.log.state is State.RUNNING]
    # The directory's server runs elsewhere, so this is a copy, and nothing is given up.
    if own.server_id in running:
        return RecoveryCheck(is_copy=True)
    if refusal := _fork_refusal(found, own):
        return RecoveryCheck(refusal)
    newer = found.newer_than(own)
    if before_entry:
        # Entries from ``before_entry`` on are discarded anyway, and need no further consent.
        newer = [one for one in newer if one.surplus.after_index < before_entry - 1]
    unread = _unread_texts(found, own)
    losses = [f"{newer_text(one)} that this directory lacks" for one in newer] + unread
    if not losses:
        return RecoveryCheck()
    # The value names both kinds of loss, as in "120+unknown", so that consent to one does not cover
    # the other.
    amounts = [str(one.surplus.entry_count) for one in newer[:1]] + [UNKNOWN] * bool(unread)
    required_value = "+".join(amounts)
    if discards.replace(",", "") == required_value:
        return RecoveryCheck(discarded=tuple(losses))
    return RecoveryCheck(
        f"Acknowledged writes could be lost: {'; '.join(losses)}. Nothing was changed. "
        f"{_better_way(found, own, newer, is_unread=bool(unread))}\n"
        f"To give up that data for good, add --discard-newer={required_value}."
    )


def _fork_refusal(found: Diagnosis, own: LogReport) -> str:
    """Why a recovery would make a second cluster that takes writes, or ""."""
    others = [one for one in found.members if one.server_id != own.server_id]
    voting = [one for one in others if one.outlook is Outlook.VOTES]
    # A follower may not have noticed yet that its leader was stopped for this recovery.
    if found.leaders - {own.server_id} or found.is_majority(voting):
        ids = {one.server_id for one in voting} or found.leaders
        return (
            f"This cluster still has a majority: the servers {', '.join(map(str, sorted(ids)))} "
            "were reached. A recovery would split it into two clusters that both accept writes. "
            "Nothing was changed. Run rayft status to see what to do instead. If the others "
            f"cannot elect a leader, stop them first. {_FOR_COPIES}"
        )
    for recovered in found.recovered_logs:
        if RULES[recovered.log.state].outlook is Outlook.VOTES:
            return (
                f"This cluster has been recovered already, and runs on server "
                f"{recovered.log.server_id}. A second recovery would lack its writes. Nothing was "
                "changed. Add this host to that cluster with an empty directory, or stop that "
                f"cluster first. {_FOR_COPIES}"
            )
    closed = [one for one in others if one.state is State.CLOSED]
    if found.is_majority([*voting, *closed]):
        return (
            f"This cluster may still have a majority: "
            f"{', '.join(one.host.address for one in closed)} accepted a connection, but gave no "
            "answer. Nothing was changed. Run this command with the token and the TLS variables of "
            f"the server, or stop what listens there. {_FOR_COPIES}"
        )
    return ""


def _unread_texts(found: Diagnosis, own: LogReport) -> list[str]:
    """A text for each other member that can be reached, and may have data that it has not shown."""
    return [
        f"server {one.server_id} at {one.host.address} {RULES[one.state].description}, and may "
        "have newer data"
        for one in found.members
        if one.server_id != own.server_id and one.hides_data
    ]


def _better_way(
    found: Diagnosis, own: LogReport, newer: list[NewerData], *, is_unread: bool
) -> str:
    """Return advice on how to recover with less loss than from the directory ``own``."""
    if is_unread:
        return "Remove that cause, so that the host reports its data, and run this command again."
    if any(one.replica in found.recovered_logs for one in newer):
        return "This cluster has been recovered already. Start that server instead."
    newest = found.newest
    if newest is None or (newest.log.server_id, newest.log.end) == (own.server_id, own.end):
        return "No directory has all writes, and this one lacks the fewest."
    command = recovery_command(newest)
    return f"Recover from the newest data instead. On {command.host}, run: {command.line}"
