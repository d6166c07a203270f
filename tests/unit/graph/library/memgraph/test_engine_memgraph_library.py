"""Statements of Memgraph and procedures of its library, under its own names.

``memgraph.tsv`` has statements that run one after another, and their rows; ``!`` stands before the
code of an error. ``NEW GRAPH`` begins with an empty one.
"""

import pytest

from rayft.graph.cypher.functions.definition import Function
from rayft.graph.cypher.functions.registry import known_names
from rayft.graph.cypher.functions.reserved import RESERVED_NAMES
from rayft.graph.engine import Engine
from rayft.graph.storage.digest import digest
from tests.unit.graph.engine_support import Graph, answer_to, lines

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]


def test_statements() -> None:
    graph, wrong = Graph(), []
    for statement, *wanted in lines(__file__, "memgraph.tsv"):
        if statement == "NEW GRAPH":
            assert digest(graph.replayed()) == graph.digest(), "the write sets say something else"
            graph = Graph()
            continue
        answer = answer_to(graph, statement)
        if [answer] != wanted:
            wrong.append(f"{statement}: {answer}, not {wanted}")
    assert not wrong, "\n".join(wrong)


def test_a_function_of_the_user_comes_before_one_of_the_library() -> None:
    graph = Graph()
    own = Function("text.distance", 2, 2, lambda one, other: "own")
    graph.engine = Engine(functions={"text.distance": own})
    assert graph.value("RETURN text.distance('a', 'b')") == "own"
    assert "text.distance" in known_names() - RESERVED_NAMES
