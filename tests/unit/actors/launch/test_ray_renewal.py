"""Hosts whose Ray needs a renewed certificate restart one at a time."""

from __future__ import annotations

import pytest

from rayft.actors.launch.ray_renewal import RenewalTurn

WELL = {"members": [(1,), (2,), (3,)], "leader": 1, "commit_index": 5000, "applied_index": 5000}


def first_poll(host, changes, *, is_expired=False):
    """The second at which a host of two groups goes. A change to None is a silent server."""
    servers = {(group, server): {} for group in (0, 1) for server in (1, 2, 3)} | changes
    statuses = {key: WELL | change for key, change in servers.items() if change is not None}
    turn = RenewalTurn(host)
    polls = (now for now in range(100) if turn.has_come(statuses, now, is_expired=is_expired))
    return next(polls, None)


def test_the_lowest_id_goes_first():
    due = {(0, server): {"needs_restart": True} for server in (2, 3)}
    assert [first_poll(host, due) for host in (2, 3)] == [2, None]


@pytest.mark.parametrize("group", [0, 1])
@pytest.mark.parametrize("other", [None, {"stopping": True}, {"leader": 0}, {"applied_index": 9}])
def test_a_host_waits_for_all_members(group, other):
    assert first_poll(1, {(group, 3): other}) is None


def test_after_the_expiry_hosts_go_one_after_another_without_answers():
    assert [first_poll(host, {(0, 3): None}, is_expired=True) for host in (1, 2)] == [21, 41]
