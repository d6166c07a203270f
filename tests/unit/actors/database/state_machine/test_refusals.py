"""Refused proposals and the state machine: what is taken back is what was not appended, no more.

The loop tells of a refusal some time after it happened, and the machine may have executed more
since. Taking that back would answer "not done" for a write that is in the log.
"""

from machines import OneMachine

from rayft.actors.database.execution.context import RequestContext
from rayft.actors.database.rpc.replies import Status
from rayft.actors.database.rpc.requests import Settle
from rayft.actors.database.state_machine import log_commands
from rayft.actors.database.state_machine.commit.entry import done
from rayft.actors.database.state_machine.events import WriteProposal
from rayft.actors.database.state_machine.replica import Speculation
from rayft.actors.raft.messages import Entry, EntryKind
from rayft.actors.raft.ready import RefusalReason, Role, SoftState
from tests.support.make_request import Autocommit, make_request

OVERLOADED, NOT_LEADER = RefusalReason.OVERLOADED, RefusalReason.NOT_LEADER


class Bench:
    """A machine that leads in term 1; entry 1 is its NOOP, entry 2 names the cluster."""

    def __init__(self) -> None:
        self.server = OneMachine(1, lambda: 0.0)
        self.posted, self.machine = self.server.posted, self.server.machine
        self.index = 0
        self.lead(1)
        self.commit(self.proposals()[-1])

    def lead(self, term: int) -> None:
        self.machine.role_changed(SoftState(Role.LEADER, term, 1))
        self.append(term, EntryKind.NOOP, b"")

    def append(self, term: int, kind: EntryKind, data: bytes) -> None:
        self.index += 1
        self.machine.apply([Entry(self.index, term, kind, data)])

    def commit(self, proposal: WriteProposal) -> None:
        for kind, data in proposal.payloads:
            self.append(proposal.term, kind, data)

    def execute(self, identity: int) -> WriteProposal:
        """A batch of one request that changes nothing, executed and proposed."""
        request = make_request(Autocommit, id=identity)
        context = RequestContext(7, request, self.server.database, 0.0, 0.0)
        self.machine.writer.propose(log_commands.encode_transactions([], []), [done(context)])
        return self.proposals()[-1]

    def proposals(self) -> list[WriteProposal]:
        return [event for event in self.posted if isinstance(event, WriteProposal)]

    def pending(self) -> list[Speculation]:
        return list(self.machine.replica.pending)

    def answers(self) -> list[tuple[int, Status]]:
        return [(reply.id, reply.status) for reply in self.server.take().values()]


def test_who_does_not_lead_keeps_no_write_waiting() -> None:
    bench = Bench()
    bench.machine.role_changed(SoftState(Role.FOLLOWER, 2, 3))
    bench.answers()
    write = make_request(Autocommit, "CREATE ()", id=1, term=1)
    for request in (write, Settle(id=2, term=1, idempotency_key=b"a")):
        bench.server.send(request)
        bench.machine.run_pending()
        assert bench.answers() == [(request.id, Status.NOT_LEADER)]
    # A leader keeps them until it is ready.
    bench.machine.role_changed(SoftState(Role.LEADER, 3, 1))
    bench.server.send(make_request(Autocommit, "CREATE ()", id=3, term=3))
    bench.machine.run_pending()
    assert bench.answers() == []
    assert bench.machine.writer.waiting == 1


def test_a_refused_batch_takes_all_behind_it_along() -> None:
    bench = Bench()
    first, second, third = (bench.execute(identity) for identity in (11, 12, 13))
    assert first.generation == second.generation == third.generation
    bench.machine.proposal_refused(second.token, OVERLOADED)
    assert bench.answers() == [(12, Status.OVERLOADED), (13, Status.OVERLOADED)]
    assert [s.version for s in bench.pending()] == [first.token]
    bench.commit(first)
    assert bench.answers() == [(11, Status.DONE)]


def test_what_is_executed_after_a_refusal_is_of_a_new_generation() -> None:
    bench = Bench()
    refused = bench.execute(11)
    bench.machine.proposal_refused(refused.token, OVERLOADED)
    assert bench.execute(12).generation > refused.generation


def test_a_late_refusal_does_not_take_back_what_came_since() -> None:
    bench = Bench()
    first, second = bench.execute(11), bench.execute(12)
    bench.machine.proposal_refused(first.token, OVERLOADED)
    bench.answers()
    since = bench.execute(13)
    bench.machine.proposal_refused(second.token, NOT_LEADER)
    assert bench.answers() == []
    bench.commit(since)
    assert bench.answers() == [(13, Status.DONE)]


def test_a_refusal_from_an_earlier_leadership_does_not_either() -> None:
    bench = Bench()
    lost = bench.execute(11)
    bench.machine.role_changed(SoftState(Role.FOLLOWER, 2, 2))
    bench.lead(3)
    since = bench.execute(12)
    assert since.generation > lost.generation
    bench.machine.proposal_refused(lost.token, NOT_LEADER)
    assert bench.answers() == []
    bench.commit(since)
    assert bench.answers() == [(12, Status.DONE)]


def test_what_was_dropped_with_the_leadership_is_answered_by_nobody() -> None:
    """It may be committed yet: the gateway asks the next leader."""
    bench = Bench()
    bench.execute(11)
    bench.machine.role_changed(SoftState(Role.FOLLOWER, 2, 2))
    assert bench.answers() == []
    assert bench.pending() == []
