"""Writes that are executed together keep their own deadlines."""

from __future__ import annotations

import time
from typing import Any

from machines import GATEWAY, Machines

from rayft.actors.execution.query_service import PendingRequest, QueryService
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import Role, SoftState
from rayft.actors.rpc.replies import Reply, Status
from rayft.actors.rpc.requests import Commit
from rayft.actors.state_machine.events import Proposal
from rayft.actors.state_machine.replica import Replica
from rayft.actors.state_machine.state_machine import StateMachine
from rayft.bolt.status import TRANSACTION_TIMED_OUT
from tests.make_request import Autocommit, make_request

CREATE = "CREATE (:N)"


def test_an_impatient_write_does_not_time_out_the_others() -> None:
    posted: list[Any] = []
    replies: list[Reply] = []
    service = QueryService(lambda _, batch: replies.extend(batch))
    machine = StateMachine(
        Replica(),
        service,
        post=posted.append,
        applied=lambda index: None,
        run_reads=lambda task: task(),
        new_cluster_id=lambda: "ab" * 16,
        on_cluster=lambda name, log_format: None,
        replication_timeout_ms=60_000,
    )
    machine.role_changed(SoftState(Role.LEADER, 1, 1))
    machine.apply([Entry(1, 1, EntryKind.NOOP, b"")])
    machine.apply([Entry(2, 1, *posted.pop().payloads[0])])
    now = time.monotonic()
    late, early = now + 600.0, now - 1.0
    items = [
        PendingRequest(7, make_request(Autocommit, id=number, term=1, query=CREATE), deadline, now)
        for number, deadline in enumerate((late, early, late), 1)
    ]
    for item in items:
        service.prepare(item)
    machine.submit_writes(items)
    machine.turn()
    (proposal,) = (event for event in posted if isinstance(event, Proposal))
    machine.apply([Entry(3, 1, *proposal.payloads[0])])
    assert {reply.id: reply.status for reply in replies} == {
        1: Status.DONE,
        2: Status.FAILED,
        3: Status.DONE,
    }
    assert machine.replica.view().node_count == 2


def test_a_transaction_that_was_left_open_for_too_long() -> None:
    """Its driver must not run it again, as it would after a change of leaders."""
    machines = Machines(1)
    machines.lead(1)
    used, unused = machines.begin(), machines.begin()
    service = machines.leader.service
    service.sessions.sweep(service.sessions.transaction(GATEWAY, used.id).deadline + 1)
    assert machines.run(used, "RETURN 1").head == TRANSACTION_TIMED_OUT.encode()
    commit = machines.request(Commit, transaction=unused.id)
    machines.submit(commit)
    machines.settle()
    assert machines.leader.take()[commit.id].head == TRANSACTION_TIMED_OUT.encode()
