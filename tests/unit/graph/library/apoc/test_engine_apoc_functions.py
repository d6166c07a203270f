"""Functions and procedures of APOC give what Neo4j 5.26 with APOC core gives.

``apoc_functions.tsv`` has an expression and Neo4j's answer on each line; ``!`` stands before the
code of an error. ``apoc_procedures.tsv`` has statements, which run one after another on one graph.
"""

import pytest
from msgspec.structs import replace

from rayft.graph.errors import GraphError
from rayft.graph.storage.digest import digest
from tests.unit.graph.engine_support import Graph, answer_to, lines, shown

pytestmark = [pytest.mark.extended(needs="generated cases"), pytest.mark.randomized]


def test_functions() -> None:
    graph, wrong = Graph(), []
    for expression, wanted in lines(__file__, "apoc_functions.tsv"):
        answer = answer_to(graph, f"RETURN {expression} AS x")
        if answer.removeprefix("[[").removesuffix("]]") != wanted:
            wrong.append(f"{expression}: {answer}, not {wanted}")
    assert not wrong, "\n".join(wrong)


@pytest.mark.parametrize("table", ["apoc_procedures.tsv", "apoc_export.tsv"])
def test_procedures(table: str) -> None:
    graph, wrong = Graph(), []
    for statement, wanted in lines(__file__, table):
        answer = answer_to(graph, statement)
        if answer != wanted:
            wrong.append(f"{statement}: {answer}, not {wanted}")
    assert not wrong, "\n".join(wrong)
    assert digest(graph.replayed()) == graph.digest(), "the write sets say something else"


@pytest.mark.not_randomized
def test_filters_and_levels_of_path_expansion() -> None:
    graph, wrong = Graph(), []
    for text, *wanted in lines(__file__, "apoc_paths.tsv"):
        if not wanted:
            graph = Graph(text)
            continue
        rows = graph.run(f"MATCH (x) WITH x ORDER BY x.i WITH collect(x) AS n CALL {text}")
        answer = " ".join(sorted(map(shown, rows))) or "-"
        if [answer] != wanted:
            wrong.append(f"{text}: {answer}, not {wanted}")
    assert not wrong, "\n".join(wrong)


@pytest.mark.not_randomized
@pytest.mark.parametrize(
    ("expression", "message"),
    [
        ("apoc.text.repeat('ab', 1000000000)", "at most"),
        ("apoc.coll.fill('a', 1000000000)", "at most"),
        ("apoc.text.lpad('a', 1000000000)", "at most"),
        ("apoc.text.format('%1000000000d', [1])", "at most"),
        ("apoc.coll.combinations(range(1, 60), 30)", "at most"),
        ("apoc.text.regexGroups('aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaab', '(a|a)+$')", "took more"),
        ("apoc.coll.sum('a')", "must be LIST"),
        ("apoc.coll.sum([1, 'a'])", "must be LIST<INTEGER | FLOAT> but was a List with String"),
        ("apoc.coll.sum([1, null])", "required argument is null"),
        ("apoc.coll.sort(duration('P1D'))", "must be LIST<ANY> but was Duration"),
        ("apoc.util.decompress('a')", "must be BYTEARRAY but was String"),
        ("apoc.date.format('a')", "must be INTEGER"),
        ("apoc.text.toCypher({a: 1}, {skipValues: 1})", "a map has a value of a wrong type"),
    ],
)
def test_limits_and_types(expression: str, message: str) -> None:
    with pytest.raises(GraphError, match=message):
        Graph().value(f"RETURN {expression} AS x")


def test_settings_of_a_wrong_type() -> None:
    with pytest.raises(GraphError, match="`includeLabels` must be a List of Strings"):
        Graph().run("CALL apoc.meta.graph({includeLabels: 'Person'})")


def test_help() -> None:
    asked = "CALL apoc.help('coll.sum') YIELD type, name, signature RETURN *"
    assert Graph().run(asked)[0] == (
        "apoc.coll.sum",
        "apoc.coll.sum(coll :: LIST<INTEGER | FLOAT>) :: FLOAT",
        "function",
    )
    assert ("apoc.create.node", "WRITE") in Graph().run("SHOW PROCEDURES YIELD name, mode")


@pytest.mark.parametrize(
    "text",
    [
        "CALL apoc.cypher.run($load, {})",
        "CALL apoc.cypher.doIt($load, {})",
        "CALL apoc.periodic.iterate($load, 'CREATE ()', {})",
        "RETURN apoc.cypher.runFirstColumnMany($load, {})",
        "CALL apoc.cypher.run('CALL apoc.cypher.run($x, {}) YIELD value RETURN 1', {x: $load})",
    ],
)
def test_strings_read_no_files_without_an_import_directory(text: str) -> None:
    with pytest.raises(GraphError, match="--import_directory"):
        Graph().run(text, load="LOAD CSV FROM 'file:///a.csv' AS row RETURN row")


def test_a_statement_that_runs_itself_ends() -> None:
    text = "CALL apoc.cypher.run($again, {again: $again}) YIELD value RETURN value"
    with pytest.raises(GraphError, match="are nested"):
        Graph().run(text, again=text)


@pytest.mark.not_randomized
def test_a_timebox_gives_the_rows_that_came_in_time() -> None:
    graph = Graph()
    ticks = iter(range(10**9))
    graph.limits = replace(graph.limits, clock=lambda: float(next(ticks)))
    text = "CALL apoc.cypher.runTimeboxed($inner, {}, 50000) YIELD value RETURN count(*)"
    assert graph.value(text, inner="UNWIND range(1, 5) AS i RETURN i") == 5
    slow = "UNWIND range(1, 1000000) AS i RETURN i"
    assert 0 < graph.value(text, inner=slow) < 1_000_000


def test_a_string_may_change_the_schema() -> None:
    graph = Graph()
    inner = "CALL apoc.schema.assert({A: ['x']}, {}) YIELD label RETURN label"
    graph.run("CALL apoc.cypher.doIt($inner, {})", inner=inner)
    assert graph.value("SHOW RANGE INDEXES YIELD labelsOrTypes") == ["A"]


def test_a_path_that_an_earlier_row_has_changed_is_not_reconnected() -> None:
    error = Graph("CREATE ()-[:R]->()-[:R]->()").error(
        "MATCH p = ()-->(b)-->() UNWIND [1, 2] AS i "
        "CALL apoc.refactor.deleteAndReconnect(p, [b]) YIELD nodes RETURN count(*)"
    )
    assert "has been deleted in this transaction" in error.message


@pytest.mark.parametrize(
    ("call", "wanted"),
    [
        ("levenshteinDistance('a😀', 'a')", 2),
        ("levenshteinSimilarity('😀', '😁')", 0.5),
        ("hammingDistance('😀', 'ab')", 2),
        ("fuzzyMatch('a😀', 'a😁')", True),
        # Three letters are out of order, which is one and a half transpositions.
        ("jaroWinklerDistance('abcdef', 'bcadef')", 1 - (2 + 4.5 / 6) / 3),
        ("jaroWinklerDistance('', 'a')", 1.0),
    ],
)
def test_distances_count_utf_16_units_and_half_transpositions(call, wanted) -> None:
    assert Graph().value(f"RETURN apoc.text.{call}") == wanted


@pytest.mark.parametrize("keys", [[2, 1, 2.0, 1], ["b", "a", "b", "a"], [2, None, 2, None]])
def test_maps_with_equal_keys_keep_their_order(keys) -> None:
    maps = [{"key": key, "place": place} for place, key in enumerate(keys)]
    text = "RETURN [each IN apoc.coll.sortMaps($maps, $key) | each.place]"
    assert Graph().value(text, maps=maps, key="key") == [0, 2, 1, 3]
    assert Graph().value(text, maps=maps, key="^key") == [1, 3, 0, 2]


def test_elements_are_checked_in_every_call() -> None:
    with pytest.raises(GraphError, match="a List with Boolean"):
        Graph().run("UNWIND [[1], [true]] AS list RETURN apoc.coll.sumLongs(list)")


def test_a_percent_sign_in_a_date_pattern_is_text() -> None:
    assert Graph().value("""RETURN apoc.date.format(0, 's', "d% '%s' yy")""") == "1% %s 70"


def test_a_tree_has_each_child_once_and_changes_no_property() -> None:
    graph = Graph("CREATE (a {knows: []})-[:KNOWS]->(), (a)-[:KNOWS]->()")
    text = (
        "MATCH p = ()-->() WITH collect(p) AS paths "
        "CALL apoc.convert.toTree(paths + paths) YIELD value RETURN size(value.knows)"
    )
    assert graph.value(text) == 2
    assert graph.value("MATCH (a)-->() RETURN DISTINCT a.knows") == []
    graph.run("MATCH (a)-->() SET a.knows = ['Ada']")
    with pytest.raises(GraphError, match="property `knows`"):
        graph.run(text)
