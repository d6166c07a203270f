"""A host restarts by itself one at a time, and never where a working majority needs it."""

import pytest

from rayft.actors.launch.ray_renewal import RenewalOrder

WELL = {"leader": 1, "commit_index": 5000, "applied_index": 5000}
NO_GATEWAY = {"host": {"lacks_gateway": "yes"}}


def first_poll(host, changes, *, voters=3, is_expired=False, is_repair=False):
    """The second at which a host of two groups goes. A change to None is a silent server."""
    ids = range(1, voters + 1)
    well = WELL | {"members": [(server, "VOTER", "") for server in ids]}
    servers = {(group, server): {} for group in (0, 1) for server in ids} | changes
    statuses = {key: well | change for key, change in servers.items() if change is not None}
    order = RenewalOrder(host)
    flags = {"is_expired": is_expired, "is_repair": is_repair}
    return next((now for now in range(1000) if order.is_due(statuses, now, **flags)), None)


def everywhere(servers, change):
    return {(group, server): change for group in (0, 1) for server in servers}


@pytest.mark.parametrize("is_repair", [False, True])
def test_the_lowest_id_goes_first(is_repair):
    due = {(0, server): {"needs_restart": True} for server in (2, 3)}
    assert [first_poll(host, due, is_repair=is_repair) for host in (2, 3)] == [2, None]


@pytest.mark.parametrize("reason", [{}, {"is_expired": True}, {"is_repair": True}])
@pytest.mark.parametrize("group", [0, 1])
@pytest.mark.parametrize("other", [None, {"stopping": True}, {"leader": 0}, {"applied_index": 9}])
def test_a_host_stays_while_the_majority_needs_it(reason, group, other):
    assert first_poll(1, {(group, 3): other}, **reason) is None


@pytest.mark.parametrize("voters", [1, 2])
def test_a_cluster_that_can_spare_no_server_is_left_to_the_operator(voters):
    assert first_poll(1, {}, voters=voters, is_expired=True) is None


def test_witnesses_cannot_replace_the_only_graph():
    witnesses = everywhere((2, 3), {"is_witness": True})
    assert [first_poll(host, witnesses) for host in (1, 2)] == [None, 2]


@pytest.mark.parametrize("other", [None, {"building_index": True}])
def test_only_a_repair_goes_on_while_one_of_five_is_not_ready(other):
    polls = [first_poll(1, {(0, 5): other}, voters=5, is_repair=one) for one in (False, True)]
    assert polls == [None, 2]


def test_a_majority_that_no_client_reaches_is_repaired():
    changes = everywhere((1,), None) | everywhere((2,), NO_GATEWAY)
    assert first_poll(2, changes, is_repair=True) is None
    assert first_poll(2, changes | everywhere((3,), NO_GATEWAY), is_repair=True) == 2


def test_after_the_expiry_hosts_without_a_leader_go_one_after_another():
    changes = everywhere((1, 2), {"leader": 0}) | everywhere((3,), None)
    assert [first_poll(host, changes, is_expired=True) for host in (1, 2)] == [21, 41]
    assert first_poll(1, changes) is None
