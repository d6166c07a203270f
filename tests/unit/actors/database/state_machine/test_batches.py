"""CALL { ... } IN TRANSACTIONS through a dispatcher and a state machine, over a log in memory."""

from typing import Any

import pytest
from machines import Machines, metadata

from rayft.actors.database.execution.running_transactions import (
    outcome,
    terminate,
    transaction_rows,
)
from rayft.actors.database.rpc.dialects import DIALECTS
from rayft.actors.database.rpc.replies import Reply, Status
from rayft.actors.database.rpc.requests import (
    Begin,
    Cancel,
    Outcome,
    Request,
    Run,
    ShowTransactions,
)
from rayft.actors.database.statements.transaction_rows import ENDED
from rayft.bolt.records import decode_messages
from rayft.bolt.status import COMMIT_OUTCOME_UNKNOWN
from tests.support.make_request import Autocommit, make_request

CREATE = "UNWIND range(1, 5) AS x CALL (x) { CREATE (:N {v: x}) } IN TRANSACTIONS OF 2 ROWS"


class Servers(Machines):
    """Machines whose entries are committed step by step."""

    def __init__(self, count: int = 2) -> None:
        super().__init__(count)
        self.lead(1)

    def send(self, query: str, **fields: Any) -> Request:
        """Send the leader a statement."""
        request = self.request(Run if "transaction" in fields else Autocommit, query, **fields)
        self.submit(request)
        return request

    def step(self) -> int:
        """Commit what has been proposed by now, and nothing of what comes of it; entries."""
        self.leader.machine.run_pending()
        proposals = self.leader.proposals()
        for proposal in proposals:
            self.append(*proposal.payloads)
        self.feed()
        return len(proposals)

    def reply(self, request: Request) -> Reply:
        self.settle()
        return self.leader.take()[request.id]


def rows(reply: Reply) -> list[list[Any]]:
    return [list(message.values) for message in decode_messages(reply.body, DIALECTS[0])]


def test_each_batch_is_an_entry_of_its_own() -> None:
    servers = Servers()
    before = len(servers.log)
    request = servers.send(CREATE)
    for nodes in (2, 4, 5):
        assert servers.step() == 1
        assert servers.nodes() == servers.nodes(2) == nodes
    reply = servers.reply(request)
    assert reply.status is Status.DONE
    assert len(servers.log) == before + 3
    summary = metadata(reply.tail)
    assert summary["stats"]["nodes-created"] == 5
    assert summary["bookmark"] == f"rayft:v1:{len(servers.log)}"
    assert summary["has_more"] is False, "Memgraph's client crashes if it is not there"


def test_writes_of_others_run_in_between() -> None:
    servers = Servers()
    request = servers.send(CREATE)
    servers.step()
    other = servers.write("CREATE (:Other)")
    servers.step()
    assert servers.leader.take()[other.id].status is Status.DONE
    assert servers.reply(request).status is Status.DONE
    assert servers.nodes() == 6


def test_what_follows_sees_what_was_committed() -> None:
    servers = Servers()
    query = (
        "UNWIND [1, 2, 3] AS x CALL (x) { CREATE (n:N {v: x}) RETURN n } IN TRANSACTIONS OF 1 ROW "
        "RETURN n.v, COUNT { MATCH (m:N) RETURN m } AS c"
    )
    assert rows(servers.reply(servers.send(query))) == [[1, 3], [2, 3], [3, 3]]
    query = (
        "MATCH (n:N) CALL (n) { SET n.w = 1 } IN TRANSACTIONS WITH count(*) AS c "
        "CREATE (d:Done {c: c}) RETURN d.c"
    )
    assert rows(servers.reply(servers.send(query))) == [[3]]
    assert servers.nodes(2) == 4


def test_errors_are_told_by_row() -> None:
    servers = Servers()
    query = (
        "UNWIND [1, 0, 2] AS x CALL (x) { CREATE (n:N {v: 2 / x}) RETURN n.v AS v } "
        "IN TRANSACTIONS OF 1 ROW ON ERROR %s REPORT STATUS AS s "
        "RETURN v, s.started, s.committed, s.errorMessage IS NULL"
    )
    found = rows(servers.reply(servers.send(query % "CONTINUE")))
    assert found == [[2, True, True, True], [None, True, False, False], [1, True, True, True]]
    found = rows(servers.reply(servers.send(query % "BREAK")))
    assert found == [[2, True, True, True], [None, True, False, False], [None, False, False, True]]


def test_an_error_says_what_stays() -> None:
    servers = Servers()
    query = "UNWIND [1, 2, 0] AS x CALL (x) { CREATE (:N {v: 2 / x}) } IN TRANSACTIONS OF 1 ROW"
    reply = servers.reply(servers.send(query))
    assert reply.status is Status.FAILED
    assert reply.body.endswith(b"(Transactions committed: 2)")
    assert servers.nodes() == 2
    reply = servers.reply(servers.send(query.replace("[1, 2, 0]", "[0]")))
    assert reply.body.endswith(b"(Transactions committed: 0)")


def test_a_lost_leadership_before_the_first_commit_is_no_news_to_the_client() -> None:
    servers = Servers()
    request = servers.send(CREATE)
    servers.lead(2)
    reply = servers.servers[1].take()[request.id]
    assert reply.status is Status.NOT_LEADER  # so the gateway sends it again
    request.term = servers.term
    servers.submit(request)
    assert servers.reply(request).status is Status.DONE
    assert servers.nodes() == 5


def test_a_lost_leadership_between_batches_says_what_stays() -> None:
    servers = Servers()
    request = servers.send(CREATE)
    servers.step()
    servers.lead(2)
    reply = servers.servers[1].take()[request.id]
    assert reply.status is Status.FAILED
    assert reply.head.decode() == COMMIT_OUTCOME_UNKNOWN
    assert reply.body.endswith(b"(Transactions committed: 1)")
    assert servers.nodes() == 2


@pytest.mark.parametrize("committed", [0, 1, 2])
def test_the_next_leader_knows_how_many_batches_were_committed(committed: int) -> None:
    servers = Servers()
    request = servers.send(CREATE)
    for _ in range(committed):
        servers.step()
    servers.leader.machine.run_pending()
    assert servers.leader.proposals()  # the next batch is on its way, and lost
    servers.lead(2)
    # Of that the deposed leader knows nothing, so it says nothing.
    assert request.id not in servers.servers[1].take()
    asked = servers.request(Outcome, CREATE, write=request.id)
    servers.submit(asked)
    reply = servers.reply(asked)
    if not committed:
        assert reply.status is Status.ABSENT
        return
    assert reply.status is Status.FAILED
    assert reply.head.decode() == COMMIT_OUTCOME_UNKNOWN
    assert reply.body.endswith(b"(Transactions committed: %d)" % committed)


def test_a_client_that_is_gone_ends_it() -> None:
    servers = Servers()
    request = servers.send(CREATE, connection=9)
    servers.step()
    cancel = servers.request(Cancel, connection=9)
    servers.submit(cancel)
    reply = servers.reply(request)
    assert reply.status is Status.FAILED
    assert servers.nodes() == 2


def test_it_can_be_terminated_between_batches() -> None:
    servers = Servers()
    request = servers.send(CREATE)
    servers.step()
    servers.leader.machine.run_pending()  # the second batch is on its way, and stays
    asker = make_request(ShowTransactions, id=0)
    (row,) = transaction_rows(servers.leader.executor, asker)
    found = terminate(servers.leader.executor, asker, [row[2]])
    assert [outcome(target) for target in found.values()] == [ENDED]
    reply = servers.reply(request)
    assert reply.status is Status.FAILED
    assert reply.body.endswith(b"(Transactions committed: 2)")
    assert servers.nodes() == 4


def test_a_timeout_does_not_deny_the_committed_batches() -> None:
    servers = Servers()
    request = servers.send(CREATE, timeout_ms=1_000)
    servers.step()
    servers.now += 2
    assert b"Earlier batches stay committed" in servers.reply(request).body
    assert servers.nodes() == 2


@pytest.mark.parametrize(
    ("large", "said"), [(1, b"Nothing was done"), (2, b"Earlier batches stay")]
)
def test_a_refused_batch_tells_what_stays(large: int, said: bytes, monkeypatch: Any) -> None:
    servers = Servers()
    monkeypatch.setattr("rayft.actors.base.limits.TRANSACTION_BYTES_MAX", 1_000)
    write = f"CREATE (:N {{v: CASE x WHEN {large} THEN range(1, 9999) END}})"
    request = servers.send(f"UNWIND [1, 2] AS x CALL (x) {{ {write} }} IN TRANSACTIONS OF 1 ROW")
    assert b"this one writes more. " + said in servers.reply(request).body
    assert servers.nodes() == large - 1


def test_the_error_of_a_trigger_does_not_deny_the_committed_batches() -> None:
    servers = Servers()
    body = "MATCH (:N {v: 3}) CALL apoc.trigger.show('other') YIELD name RETURN name"
    created = servers.reply(servers.send(f"CREATE TRIGGER t BEFORE COMMIT EXECUTE {body}"))
    assert created.status is Status.DONE, created.body
    said = servers.reply(servers.send(CREATE)).body
    assert b"Earlier batches stay" in said and b"'other'" in said and b"was done" not in said


def test_a_users_text_in_an_error_stays_as_it_is() -> None:
    servers = Servers()
    write = "CALL apoc.util.validate(x = 2, 'Nothing of it was done', []) CREATE (:N)"
    request = servers.send(f"UNWIND [1, 2] AS x CALL (x) {{ {write} }} IN TRANSACTIONS OF 1 ROW")
    assert b"Nothing of it was done" in servers.reply(request).body


def test_it_cannot_be_a_part_of_a_transaction() -> None:
    servers = Servers()
    begin = servers.request(Begin)
    servers.submit(begin)
    assert servers.reply(begin).status is Status.DONE
    inside = servers.send(CREATE, transaction=begin.id)
    reply = servers.reply(inside)
    assert reply.status is Status.FAILED
    assert reply.head == b"Neo.DatabaseError.Transaction.TransactionStartFailed"
    assert b"can only be executed in an implicit transaction" in reply.body


def test_it_has_no_name_and_needs_write_access() -> None:
    servers = Servers()
    assert b"several transactions" in servers.reply(servers.send(CREATE, idempotency_key=b"a")).body
    assert b"read access mode" in servers.reply(servers.send(CREATE, read_only=True)).body
    assert servers.nodes() == 0


def test_explain_runs_nothing() -> None:
    servers = Servers()
    assert servers.reply(servers.send(f"EXPLAIN {CREATE}")).status is Status.DONE
    assert servers.nodes() == 0


def test_the_queue_is_counted_right() -> None:
    servers = Servers()
    servers.reply(servers.send(CREATE))
    writer = servers.leader.machine.writer
    assert (writer.waiting, writer.waiting_bytes) == (0, 0)


def test_a_periodic_call_after_other_clauses_commits_for_each_row() -> None:
    servers = Servers()
    before = len(servers.log)
    query = (
        "UNWIND [2, 3] AS k CREATE (p:N {k: k}) WITH p CALL apoc.periodic.iterate('UNWIND range(1,"
        " $p.k) AS x RETURN x', 'CREATE (:N)', {batchSize: 2, params: {p: p}}) YIELD batches"
        " RETURN p.k, batches"
    )
    assert rows(servers.reply(servers.send(query))) == [[2, 1], [3, 2]]
    assert len(servers.log) == before + 4
    assert servers.nodes() == 7


def test_apoc_commits_in_batches_too() -> None:
    servers = Servers()
    before = len(servers.log)
    query = (
        "CALL apoc.periodic.iterate('UNWIND range(1, 5) AS x RETURN x', 'CREATE (:N {v: x})',"
        " {batchSize: 2}) YIELD batches, total, updateStatistics AS s"
        " RETURN batches, total, s.nodesCreated"
    )
    assert rows(servers.reply(servers.send(query))) == [[3, 5, 5]]
    assert len(servers.log) == before + 3
    query = (  # Memgraph's
        "CALL periodic.iterate('MATCH (n:N) RETURN n', 'SET n.w = 1', {batch_size: 3})"
        " YIELD success, number_of_executed_batches RETURN *"
    )
    reply = servers.reply(servers.send(query))
    assert metadata(reply.head)["fields"] == ["number_of_executed_batches", "success"]
    assert rows(reply) == [[2, True]]
    query = (
        "CALL apoc.periodic.commit('MATCH (n:N) WITH n LIMIT $limit DELETE n RETURN count(*)',"
        " {limit: 2}) YIELD updates"
    )
    assert rows(servers.reply(servers.send(query))) == [[5]]
    assert servers.nodes() == servers.nodes(2) == 0
