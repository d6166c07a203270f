"""A server works only with the processes of its own cluster, and reports the others."""

from dataclasses import asdict, replace

import pytest
from ray.exceptions import ActorDiedError

from rayft.actors.database.hosts.gatekeeper import SILENT_SWEEPS_MAX, Gatekeeper, foreign_text
from rayft.actors.database.rpc.cluster_name import NO_NAME, ClusterName
from rayft.actors.database.rpc.introduction import Introduction
from tests.unit.actors.database.gateway.cluster.test_other_clusters import OLD, RECOVERED, UNRELATED
from tests.unit.actors.database.gateway.cluster.test_out_of_sight import Handle


class Keeper(Gatekeeper):
    def __init__(self, ours, cluster_name=""):
        self.admitted = set()
        super().__init__(
            lambda _: ours,
            lambda one: self.admitted.add(one.server_id),
            lambda one: self.admitted.remove(one.server_id),
            lambda task: task(),
            lambda: cluster_name,
        )

    def meet(self, server_id, name, **fields):
        other = Introduction("server", server_id, 1, Handle(), f"h{server_id}:1", **fields)
        self.introduce(other.with_cluster(name))
        return other


def answer(other, name):
    description = asdict(replace(other.with_cluster(name), handle=None))
    del description["handle"]
    other.handle.looks.pop().set_result(description)


def test_a_server_that_bootstraps_another_cluster_is_dropped():
    keeper = Keeper(OLD)
    initial_voter = keeper.meet(3, NO_NAME)
    assert not keeper.admitted, "its introduction may be outdated"
    answer(initial_voter, NO_NAME)
    assert keeper.admitted == {3}, "it may be waiting to be added"
    keeper.sweep()
    answer(initial_voter, UNRELATED)
    keeper.introduce(initial_voter)
    assert not keeper.admitted


@pytest.mark.parametrize("end", ["dies", "is silent"])
def test_a_foreign_server_is_reported_while_it_answers(end):
    keeper = Keeper(OLD)
    foreigner = keeper.meet(3, RECOVERED)
    assert keeper.foreign_servers(0) == []
    answer(foreigner, RECOVERED)
    (found,) = keeper.foreign_servers(0)
    assert "has forked: server 3 at h3:1" in foreign_text(OLD, found)
    for _ in range(1 if end == "dies" else SILENT_SWEEPS_MAX + 1):
        keeper.sweep()
    if end == "dies":
        foreigner.handle.looks.pop().set_exception(ActorDiedError())
    assert keeper.foreign_servers(0) == []


def test_peers_tell_from_which_clusters_theirs_was_recovered():
    keeper = Keeper(ClusterName(RECOVERED.cluster_id))
    keeper.meet(2, UNRELATED._replace(recovered_from=("dd" * 16, "ee" * 16)))
    keeper.meet(3, RECOVERED)
    assert keeper.recovered_from(0) == (OLD.cluster_id,)


@pytest.mark.parametrize(
    ("ours", "theirs", "their_name", "is_accepted"),
    [
        (OLD, NO_NAME, "staging", False),
        (NO_NAME, OLD, "staging", False),
        (NO_NAME, NO_NAME, "staging", False),
        (OLD, NO_NAME, "production", True),
        (OLD, NO_NAME, "", True),
        (OLD, OLD, "mistyped", True),
    ],
)
def test_names_decide_until_both_servers_have_a_log(ours, theirs, their_name, is_accepted):
    keeper = Keeper(ours, "production")
    assert keeper.accepts(keeper.meet(2, theirs, cluster_name=their_name)) == is_accepted
