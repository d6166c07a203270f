"""A long statement is parsed and planned in a query thread, while other writes go on."""

from machines import Machines

from rayft.actors.database.rpc.replies import Status
from rayft.graph.cypher.parser.parser import Parser
from rayft.graph.cypher.planner import planner
from rayft.graph.cypher.statements import prepared
from rayft.graph.cypher.syntax import Merge

MERGES = " ".join(f"MERGE (n{i}:Entity {{id: {i}}})" for i in range(350))


def test_a_long_write_is_planned_once_and_before_it_is_queued(monkeypatch):
    machines = Machines(1)
    leader = machines.lead(1)
    leader.for_readers = []
    long = machines.write(MERGES)
    assert machines.done(machines.write("CREATE (:Other)")) == [Status.DONE]
    (task,) = leader.for_readers
    leader.for_readers = None
    task()
    monkeypatch.setattr(prepared, "plan_query", None)
    assert machines.done(long) == [Status.DONE]
    assert machines.nodes() == 351


def test_a_plan_that_has_timed_out_is_not_finished_for_the_query_log(monkeypatch):
    machines = Machines(1)
    machines.lead(1)
    planned = []
    plan_merge = planner._WRITES[Merge]

    def slowly(*arguments):
        planned.append(arguments)
        machines.now += 0.1
        return plan_merge(*arguments)

    monkeypatch.setitem(planner._WRITES, Merge, slowly)
    assert machines.done(machines.write(MERGES, timeout_ms=1_000)) == [Status.FAILED]
    assert 0 < len(planned) < 150


def test_parsing_obeys_the_timeout(monkeypatch):
    machines = Machines(1)
    machines.lead(1)
    read = []
    clause = Parser.clause

    def slowly(parser):
        read.append(parser.at)
        machines.now += 0.1
        return clause(parser)

    monkeypatch.setattr(Parser, "clause", slowly)
    text = "CREATE ({a: 1, b: 2, c: 3}) " * 3_000
    assert machines.done(machines.write(text, timeout_ms=1_000)) == [Status.FAILED]
    assert 0 < len(read) < 1_500
