"""``apoc.atomic`` with the examples of APOC's manual, ``apoc.lock`` and ``apoc.util.sleep``."""

import pytest

from rayft.actors.database.execution.sleep import SLEEP
from rayft.graph.cypher.runtime.budget import QueryLimits
from rayft.graph.engine import Engine
from rayft.graph.errors import GraphError, LimitError
from rayft.graph.transactions.read_set import read_set_of
from tests.unit.graph.engine_support import Graph


@pytest.fixture
def graph() -> Graph:
    graph = Graph()
    graph.run(
        "CREATE (:Person {name: 'Will', age: 40, children: ['Anne', 'Sam', 'Paul'], "
        "salary1: 1800, salary2: 1500})-[:OWNS {years: 2}]->()"
    )
    return graph


@pytest.mark.parametrize(
    ("call", "key", "new"),
    [
        ("add(p, 'age', 10, 5)", "age", 50),
        ("add(p, 'age', 1.0)", "age", 41),
        ("subtract(p, 'age', 1.9)", "age", 39),
        ("subtract(p, 'age', 10)", "age", 30),
        ("concat(p, 'name', 'iam', 5)", "name", "William"),
        ("insert(p, 'children', 2, 'Mary')", "children", ["Anne", "Sam", "Mary", "Paul"]),
        ("insert(p, 'name', 9, 'Bill')", "name", ["Will", "Bill"]),
        ("remove(p, 'children', 1)", "children", ["Anne", "Paul"]),
        ("update(p, 'salary1', 'n.salary1*3 + n.salary2')", "salary1", 6900),
        ("update(p, 'visits', 'coalesce(n.visits, 0) + 1')", "visits", 1),
    ],
)
def test_an_atomic_change_returns_both_values(graph, call, key, new):
    read = f"MATCH (p:Person) RETURN p.{key}"
    old = graph.value(read)
    query = f"MATCH (p:Person) CALL apoc.atomic.{call} YIELD oldValue, newValue "
    assert graph.value(query + "RETURN [oldValue, newValue]") == [old, new]
    assert repr(graph.value(read)) == repr(new)


def test_each_row_sees_the_change_of_the_row_before(graph):
    graph.run(
        "MATCH ()-[r]->() UNWIND range(1, 5) AS i "
        "CALL apoc.atomic.add(r, 'years', i) YIELD newValue FINISH"
    )
    assert graph.value("MATCH ()-[r]->() RETURN r.years") == 17


@pytest.mark.parametrize(
    ("call", "message"),
    [
        ("add(p, 'none', 1)", "no property"),
        ("add(p, 'name', 1)", "must be a number"),
        ("add(p, 'age', 9223372036854775807)", "too large"),
        ("add(p, 'age', null)", "null"),
        ("add({age: 1}, 'age', 1)", "nodes and relationships"),
        ("remove(p, 'children', 3)", "no position 3"),
        ("insert(p, 'children', -1, 'x')", "negative"),
        ("update(p, 'age', '1 AS a, 2 AS b')", "one expression"),
    ],
)
def test_a_change_that_makes_no_sense_is_refused(graph, call, message):
    with pytest.raises(GraphError, match=message):
        graph.run(f"MATCH (p:Person) CALL apoc.atomic.{call} YIELD newValue RETURN newValue")


def test_a_lock_changes_nothing(graph):
    shown = "MATCH (p)-[r]->() RETURN [properties(p), properties(r)]"
    keys = "CALL db.propertyKeys() YIELD propertyKey RETURN collect(propertyKey)"
    before = graph.value(shown), graph.value(keys)
    graph.run("MATCH (p)-[r]->() CALL apoc.lock.all([p, null], [r]) FINISH")
    assert (graph.value(shown), graph.value(keys)) == before


def test_a_write_that_sleeps_holds_up_only_writes_to_what_it_reads():
    text = "MATCH (p:Person) SET p.age = 1 WITH p CALL apoc.util.sleep(9) FINISH"
    read = read_set_of(Engine({SLEEP.name: SLEEP}).prepare(text))
    assert (read.everything, read.labels, read.keys) == (False, {"Person"}, {"age"})


def test_a_sleep_ends_with_its_transaction(graph):
    graph.engine = Engine({SLEEP.name: SLEEP})
    assert graph.value("UNWIND [1, 2] AS i CALL apoc.util.sleep(i) RETURN sum(i)") == 3
    checks = iter(range(1_000))
    graph.limits = QueryLimits(cancelled=lambda: next(checks) > 5)
    with pytest.raises(LimitError, match="terminated"):
        graph.run("CALL apoc.util.sleep(3600000) RETURN 1")
