"""A function that handles nulls itself gives a long column the results of its single rows."""

from collections.abc import Iterator
from itertools import islice, product

import pytest

from rayft.graph.cypher.expressions import texts
from rayft.graph.cypher.expressions.calls import CallNode
from rayft.graph.cypher.functions.registry import find_function, known_names
from rayft.graph.errors import GraphError
from rayft.graph.values import text_vector
from tests.unit.graph.engine_support import Graph, shown

pytestmark = pytest.mark.extended(needs="generated cases")

ROWS = 1_300  # a kernel needs 1,024 distinct strings
# For each kind of argument: a constant, and the columns of that kind, all of which have nulls.
KINDS = {
    "'w1 w2'": ["n.many", "n.few", "n.many + ''"],
    "1": ["n.integer"],
    "1.5": ["n.float"],
    "[2, 1]": ["n.integers"],
    "['w1', 'w2']": ["n.strings"],
    "date('2020-01-02')": ["n.date"],
}
ARGUMENTS_MAX = 3
SIGNATURES_MAX = 3  # for each number of arguments
FUNCTIONS = {
    name: function
    for name in sorted(known_names())
    if (function := find_function(name))
    if function.nulls and (function.kernel or function.vector) and not function.volatile
}


@pytest.fixture(scope="module")
def graph() -> Graph:
    graph = Graph()
    graph.run(
        "UNWIND range(1, $rows) AS i CREATE (n:N {i: i}) WITH n, i WHERE i % 7 > 0 "
        "SET n.many = 'w' + i, n.few = 'w' + i % 3, n.strings = ['w' + i % 5, 'w1'] "
        "WITH n, i WHERE i % 5 > 0 SET n.integer = i % 3, n.float = i % 4 / 2.0, "
        "n.integers = [i % 5, 1], n.date = date('2020-01-01') + duration({days: i % 9})",
        rows=ROWS,
    )
    return graph


@pytest.fixture(autouse=True)
def whole_dictionaries(monkeypatch: pytest.MonkeyPatch) -> None:
    """Few rows take the way of many, which computes a function once for a whole dictionary."""
    monkeypatch.setattr(texts, "_ROWS_PER_CODE", 0)
    monkeypatch.setattr(text_vector, "_FEW_TEXTS", 16)
    monkeypatch.setattr(texts, "_FIRST_ROWS", 0)


def outcome(graph: Graph, text: str) -> object:
    try:
        return shown(graph.run(text))
    except GraphError as error:
        return error.code


def calls_of(graph: Graph, name: str) -> Iterator[str]:
    """Calls with a column in one place, with columns in all, and with null beside a column."""
    function = FUNCTIONS[name]
    most = min(function.max_args or ARGUMENTS_MAX, max(ARGUMENTS_MAX, function.min_args))
    for count in range(max(1, function.min_args), most + 1):
        for constants in islice(signatures_of(graph, name, count), SIGNATURES_MAX):
            variants = [[KINDS[constant][0] for constant in constants]]
            for place, constant in enumerate(constants):
                variants += [
                    [*constants[:place], c, *constants[place + 1 :]] for c in KINDS[constant]
                ]
            variants.append([*variants[0][:-1], "null"])
            yield from (f"{name}({', '.join(arguments)})" for arguments in variants)


def signatures_of(graph: Graph, name: str, count: int) -> Iterator[tuple[str, ...]]:
    """The combinations of constants that a function accepts."""
    for constants in product(KINDS, repeat=count):
        try:
            graph.run(f"RETURN {name}({', '.join(constants)})")
        except GraphError:
            continue
        yield constants


def test_a_null_is_not_found_in_a_string(graph: Graph) -> None:
    alone = graph.value("RETURN apoc.text.indexOf('w1 w2', null)")
    found = graph.run("MATCH (n:N) RETURN n.many, apoc.text.indexOf('w1 w2', n.many)")
    assert {place for text, place in found if text is None} == {alone} == {-1}


@pytest.mark.slow
@pytest.mark.parametrize("name", FUNCTIONS)
def test_each_way_equals_the_rows_in_turn(graph: Graph, name: str) -> None:
    for call in dict.fromkeys(calls_of(graph, name)):
        text = f"MATCH (n:N) RETURN n.i, {call}"
        found = outcome(graph, text)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(CallNode, "_results", lambda node, _, *rest: node._row_by_row(*rest))
            is_equal = found == outcome(graph, text)
        assert is_equal, call
