"""What a load balancer is told of a gateway, by what it knows of the cluster."""

from rayft.actors.database.gateway.cluster.view import ClusterView
from rayft.actors.database.gateway.connections.pages import health
from rayft.actors.database.rpc.introduction import Introduction

QUESTIONS = ("alive", "ready", "writable")


def view() -> ClusterView:
    """Of server 1's gateway, which knows servers 1 and 2."""
    found = ClusterView(1, lambda: 0.0)
    for server in (1, 2):
        found.meet(Introduction("server", server, 1, None))
    return found


def statuses(asked: ClusterView) -> list[int]:
    return [health(f"/health/{question}", asked)[0] for question in QUESTIONS]


def test_with_a_leader_all_is_well() -> None:
    asked = view()
    asked.on_announcement(2, 1, 2, 0)
    assert statuses(asked) == [200, 200, 200]


def test_without_a_leader_there_are_reads() -> None:
    assert statuses(view()) == [200, 200, 503]


def test_a_leader_out_of_reach_takes_no_writes() -> None:
    asked = view()
    asked.on_announcement(2, 1, 3, 0)
    assert statuses(asked) == [200, 200, 503]


def test_without_a_server_that_may_answer_there_is_nothing() -> None:
    asked = view()
    asked.on_readers(1, (3,))
    assert statuses(asked) == [200, 503, 503]


def test_a_gateway_that_is_about_to_end_wants_no_clients() -> None:
    asked = view()
    asked.on_announcement(2, 1, 2, 0)
    asked.leaving = True
    assert statuses(asked) == [200, 503, 503]
    assert "use another server" in health("/health/ready", asked)[1]


def test_another_question() -> None:
    assert health("/healthz", view())[0] == 404
