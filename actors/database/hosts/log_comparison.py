"""Counts the log entries that one server has and another lacks, from their reports.

In Raft, the log with the greater last term and index has all committed entries of the other. That
fails after a restore from snapshots: restored servers can elect a leader in a higher term, although
they lack acknowledged writes. So the logs are compared term by term, to find where they diverge.

A report describes a log as *runs* (``TermRun``): stretches of entries with the same term. Each run
has its first index, and a checksum of its first command, or 0 if none was found. The first run of a
report begins where the known part of the log does, and has no checksum.
"""

from typing import NamedTuple

from rayft.actors.database.hosts.report import FIRST_COMMAND_OFFSET_MAX, LogReport, TermRun
from rayft.actors.database.hosts.states import State


class Surplus(NamedTuple):
    """The entries of one log that another lacks, and that may be acknowledged writes."""

    after_index: int  # the last entry that both logs have
    entry_count: int  # 0 if nothing would be lost without that log


def surplus(log: LogReport, other: LogReport) -> Surplus:
    """Count the entries that ``log`` has and ``other`` lacks.

    Both logs are of one cluster, or of that cluster and one that was recovered from it.
    """
    # The log is on a history that the majority has left, so its tail may be acknowledged.
    has_left = log.state is State.FORKED and other.state is not State.FORKED
    common = _common_index(log, other)
    # Without runs, as in a report of release 0.13.0, only the indexes can be compared.
    is_ahead = log.end > other.end if log.runs and other.runs else log.last_index > common
    # Raft truncates an uncommitted tail of an older term, and loses no acknowledged write by that.
    if not (is_ahead or log.commit_index > common or has_left or other.state is State.ROLLED_BACK):
        return Surplus(common, 0)
    return Surplus(common, _count_after(log, common))


def _count_after(log: LogReport, index: int) -> int:
    """The number of entries after ``index``, except for those that are known to be no writes."""
    count = log.last_index - index
    # The index after each run, from the second run on.
    ends = [*(run.first_index for run in log.runs[2:]), log.last_index + 1]
    for run, end in zip(log.runs[1:], ends, strict=False):
        if not run.checksum and end - run.first_index <= FIRST_COMMAND_OFFSET_MAX:
            count -= max(end - max(run.first_index, index + 1), 0)  # the term has no command
        elif run.first_index > index:
            count -= 1  # the empty entry of the term's leader
    return max(count, 0)


def _common_index(first: LogReport, second: LogReport) -> int:
    """The index up to which two logs agree, as far as their reports show."""
    end = min(first.last_index, second.last_index)
    if not (first.runs and second.runs):
        return end
    start = max(first.runs[0].first_index, second.runs[0].first_index)
    # The reported parts do not overlap. If the shorter log has a term above the first one of the
    # longer log, the logs have diverged before that term.
    if start > end:
        shorter, longer = sorted((first, second), key=lambda log: log.last_index)
        later = [run for run in shorter.runs if run.term > longer.runs[0].term]
        if later:
            return max(later[0].first_index - 1, 0)
    # Compare the logs wherever a run begins in either. They diverge where the terms differ, or
    # where one term has different first commands.
    boundaries = {run.first_index for run in (*first.runs, *second.runs)}
    for index in sorted(one for one in boundaries if start <= one <= end):
        older, newer = sorted((_run_at(first, index), _run_at(second, index)), key=_term_of)
        if older.term != newer.term:
            return max(newer.first_index - 1, 0)
        if older.checksum and newer.checksum and older.checksum != newer.checksum:
            return index
    if (first.state is State.FORKED) != (second.state is State.FORKED):
        # The servers have proved a fork, which snapshots hide here. The last terms count as lost.
        return min(end, first.runs[-1].first_index, second.runs[-1].first_index)
    return end


def _run_at(log: LogReport, index: int) -> TermRun:
    """Return the run of equal terms that contains the entry at ``index``."""
    return next(run for run in reversed(log.runs) if run.first_index <= index)


def _term_of(run: TermRun) -> int:
    return run.term
