"""Every way to write, with every way to read, has the outcome of running row by row."""

from itertools import product
from typing import get_args

import pytest

from rayft.graph.cypher import syntax as s
from rayft.graph.cypher.functions import registry
from rayft.graph.cypher.functions.definition import Family
from rayft.graph.cypher.parser.parser import parse
from rayft.graph.cypher.syntax.trees import UPDATING
from rayft.graph.cypher.syntax.variables import descendants
from rayft.graph.engine import Engine
from tests.queries.differential.writes import (
    FORMS,
    READS,
    SCHEMAS,
    WRITES,
    differences,
    function_names,
    function_reads,
    statement,
)

pytestmark = pytest.mark.extended(needs="generated cases")

# The plain SET meets every read, and the plain read every write. ``make writes`` crosses them all.
_SET, _READ = "SET b.v = 1 + @", "coalesce(a.v, 0)"
# Only the planner makes this kind of expression.
_WITHOUT_TEXT = {s.Fallback}


def _check(write, read, number, engine=None):
    text = statement(write, read, FORMS[number % len(FORMS)])
    assert [*differences(text, [*SCHEMAS][number // len(FORMS) % 2], engine)] == []


def test_the_lists_have_every_kind_of_syntax():
    texts = [statement(write, _READ, form) for write in WRITES for form in FORMS[:2]]
    texts += [statement(_SET, read, "@") for read in READS]
    used = {type(part) for text in texts for part in descendants(parse(text))}
    expressions = {
        kind for kind in s.Expression.__subclasses__() if vars(s).get(kind.__name__) is kind
    }
    clauses = {*UPDATING, *get_args(s.SetItem), *get_args(s.RemoveItem), s.CallProcedure}
    assert (expressions | clauses) - used == _WITHOUT_TEXT


@pytest.mark.sampled(2)
@pytest.mark.parametrize("number", range(len(WRITES)))
def test_a_write_sees_what_earlier_rows_wrote(number):
    _check(WRITES[number], _READ, number)


@pytest.mark.sampled(2)
@pytest.mark.parametrize("number", range(len(READS)))
def test_a_read_sees_what_earlier_rows_wrote(number):
    _check(
        "SET b.v = 1 + @, b:Hot CREATE (b)-[:S]->(:N)" if number % 3 else _SET,
        READS[number],
        number,
    )


def test_a_function_that_depends_on_the_graph_declares_that():
    """A function of a library declares the whole graph if it gets the context at all."""
    reading = [name for name in function_names() if "." not in name and function_reads(name)]
    assert {"degree", "labels", "properties"} <= {*reading}
    assert [name for name in reading if registry.find_function(name).reads is None] == []


@pytest.fixture(scope="module")
def undeclared():
    """An engine with two built-in functions that read the graph, and declare nothing."""
    family = Family()

    @family.add("undeclared() :: INTEGER", needs_context=True)
    def undeclared(context):
        root = context.root
        return root.node_count + root.relationship_count + (root.node_reader("v")(1) or 0)

    @family.add("unknownWay(node :: NODE) :: INTEGER", needs_context=True)
    def unknown_way(context, node):
        return len(context.root.fork().node_properties(node.id)) + len(context.root.labels())

    with pytest.MonkeyPatch.context() as patch:
        for libraries, (name, function) in product([False, True], family.functions.items()):
            patch.setitem(registry._functions(libraries=libraries), name, function)
            patch.setitem(registry._functions(libraries), name, function)
        _forget_names()
        yield Engine()
    _forget_names()


def _forget_names():
    registry.known_names.cache_clear()
    registry.arities.cache_clear()


@pytest.mark.sampled(2)
@pytest.mark.parametrize("number", range(len(WRITES)))
def test_a_function_need_not_declare_what_it_reads(number, undeclared):
    read = "undeclared()" if number % 4 else "(undeclared() + unknownWay(a))"
    _check(WRITES[number], read, number + 1, undeclared)
