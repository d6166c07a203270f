"""Full-text indexes. What queries find, with their scores, is what Neo4j 5.26 answers."""

import random
from typing import Any

import pytest

from rayft.graph.errors import GraphError
from rayft.graph.storage.digest import digest
from rayft.graph.storage.search import fulltext
from rayft.graph.storage.snapshot import read_snapshot, write_snapshot
from tests.unit.graph.engine_support import Graph, lines

pytestmark = pytest.mark.randomized

INDEX = "CREATE FULLTEXT INDEX i FOR (n:F|G) ON EACH [n.t, n.u]"
ASK = "CALL db.index.fulltext.queryNodes('i', $q, $o) YIELD node, score RETURN node.id, score"
FAILED = "Neo.ClientError.Procedure.ProcedureCallFailed"
TEXTS = [
    "The quick brown fox jumps over the lazy dog",
    "A quick brown dog",
    "Brown bears can't fly, 3.14 e.g. a:b x_y foo-bar user@example.com",
    "quick quick quick",
    "日本語のテキスト検索 東京都",
    "Grüße aus Köln straße",
    "fox",
    "the fox and the dog and the fox",
    "Ada Lovelace wrote programs",
    "running runner runs easily",
    "ab:cd 1,000 2;3 a'b O’Neil Wi-Fi U.S.A. v1.2 한국어 カタカナ",
]
# Query -> "id:score", the best first; of equal scores the lowest id.
ANSWERS = [
    ("fox", "6:0.9075 101:0.8319 7:0.7568 0:0.5021"),
    ("quick", "3:0.8515 1:0.5632 100:0.5632 0:0.4059"),
    ("quick brown", "1:1.2597 0:0.908 3:0.8515 100:0.5632 2:0.43"),
    ("quick AND dog", "1:1.2597 0:0.908"),
    ("quick AND NOT fox", "3:0.8515 1:0.5632 100:0.5632"),
    ("quick -fox", "3:0.8515 1:0.5632 100:0.5632"),
    ("+quick fox", "0:0.908 3:0.8515 1:0.5632 100:0.5632"),
    ('"quick brown"', "1:1.2597 0:0.908"),
    ('"brown quick"~2', "1:0.6499 0:0.4063"),
    ('"quick dog"~1', "1:0.8575"),
    ("qui*", "0:1 1:1 3:1 100:1"),
    ("*ick", "0:1 1:1 3:1 100:1"),
    ("q?ick", "0:1 1:1 3:1 100:1"),
    ("quikc~", "3:0.6812 1:0.4505 100:0.4505 0:0.3247"),
    ("quikc~1", "3:0.6812 1:0.4505 100:0.4505 0:0.3247"),
    ("t:fox", "6:0.9075 7:0.7568 0:0.5021"),
    ("u:fox", "101:0.8319"),
    ("u:common AND t:fox", "6:0.9641 7:0.8135 0:0.5587"),
    ("fox^3 quick", "6:2.7225 101:2.4956 7:2.2705 0:1.9122 3:0.8515 1:0.5632 100:0.5632"),
    ("(fox OR bears) AND brown", "2:1.1377 0:1.0042"),
    ("can't", "2:0.7077"),
    ("can", ""),
    ("3.14", "2:0.7077"),
    ("3", "3:0.9979"),
    ("a:b", ""),
    ("a\\:b", "2:0.7077"),
    ("x_y", "2:0.7077"),
    ("foo", "2:0.7077"),
    ("foo-bar", "2:1.4154"),
    ("foo\\-bar", "2:1.4154"),
    ("user@example.com", "2:1.4154"),
    ("user", "2:0.7077"),
    ("日本", "4:1.5652"),
    ("本", "4:0.7826"),
    ("京都", "4:1.5652"),
    ("grüße", "5:1.1464"),
    ("grusse", ""),
    ("strasse", ""),
    ("THE", "7:1.1071 0:0.9125"),
    ("[a TO c]", "0:1 1:1 2:1 5:1 7:1 8:1 10:1"),
    ("t:[a TO c]", "0:1 1:1 2:1 5:1 7:1 8:1 10:1"),
    ("t:{fox TO quick}", "0:1 5:1 8:1 10:1 100:1"),
    ("u:[3 TO 5]", "3:1 4:1 5:1"),
    ("\\Ada", "8:1.1464"),
    ("ada", "8:1.1464"),
    ("id:1 AND (\\Ada)", ""),
    ("/fo[x]/", "0:1 6:1 7:1 101:1"),
    ("fox && dog", "7:1.2886 0:1.0042"),
    ("fox || bears", "6:0.9075 101:0.8319 7:0.7568 2:0.7077 0:0.5021"),
    ("!fox", ""),
    ("NOT fox", ""),
    ("quick~0.5", "3:0.8515 1:0.5632 100:0.5632 0:0.4059"),
    ("fox dog", "7:1.2886 0:1.0042 6:0.9075 101:0.8319 1:0.6966"),
    ("t:(fox dog)", "7:1.2886 0:1.0042 6:0.9075 1:0.6966"),
    ("t:(+fox -dog)", "6:0.9075"),
    ("1,000", "10:0.7433"),
    ("000", ""),
    ("2;3", "10:0.7433"),
    ("a'b", "10:0.7433"),
    ("O’Neil", "10:0.7433"),
    ("o'neil", ""),
    ("wi", "10:0.7433"),
    ("U.S.A.", "10:0.7433"),
    ("usa", ""),
    ("v1.2", "10:0.7433"),
    ("ab:cd", ""),
    ('"ab:cd"', "10:0.7433"),
    ("cd", ""),
    ("한국어", "10:0.7433"),
    ("한국", ""),
    ("カタカナ", "10:0.7433"),
    ("カタ", ""),
    ("quick fox AND dog", "0:1.4101 7:1.2886"),
    ("quick AND fox OR dog", "0:1.4101"),
    ("nofield:fox", ""),
    ("list texts", "100:2.2927"),
    ("fox^0", "0:0 6:0 7:0 101:0"),
    ("fox~2 ", "7:0.9341 6:0.9075 101:0.8319 2:0.7077 0:0.6694 1:0.2322 10:0 100:0"),
    ("th* fox", "7:1.7568 0:1.5021 6:0.9075 101:0.8319"),
    ('"common 1"', "1:1.0546"),
    ("+fox +dog", "7:1.2886 0:1.0042"),
]


def graph_of(index: str = INDEX) -> Graph:
    graph = Graph(index)
    graph.run(
        "UNWIND range(0, size($d) - 1) AS i CREATE (:F {id: i, t: $d[i], u: 'common ' + i})",
        d=TEXTS,
    )
    graph.run(
        "CREATE (:F {id: 100, t: ['list of', 'quick texts']}), (:G {id: 101, u: 'only fox u'}),"
        " (:F {id: 102, t: 5}), (:H {id: 103, t: 'fox'})"
    )
    return graph


def ids(graph: Graph, query: str, **options: Any) -> list[int]:
    return [row[0] for row in graph.run(ASK, q=query, o=options)]


def test_lucenes_syntax_and_scores() -> None:
    graph = graph_of()
    for query, expected in ANSWERS:
        found = [f"{id}:{round(score, 4):g}" for id, score in graph.run(ASK, q=query, o={})]
        assert " ".join(found) == expected, query
    assert len(ids(graph, "*:*")) == 13
    assert ids(graph, "quick", limit=1, skip=1) == [1]


def test_what_cannot_be_read() -> None:
    graph = graph_of()
    graph.run("CREATE FULLTEXT INDEX r FOR ()-[r:R|S]-() ON EACH [r.t]")
    for query in (
        "",
        "AND",
        "lazy OR",
        "fox)",
        "(fox",
        '"fox',
        "a AND OR b",
        "a:",
        "a:b:c",
        "/[/",
        "[a TO",
        "^2",
    ):
        with pytest.raises(GraphError) as refused:
            graph.run(ASK, q=query, o={})
        assert refused.value.code == FAILED, query
    for call, part in (
        ("queryNodes('i', null)", "must not be null"),
        ("queryNodes('no', 'a')", "There is no such fulltext schema index: no"),
        ("queryNodes('r', 'a')", "cannot be queried for nodes"),
        ("queryRelationships('i', 'a')", "cannot be queried for relationships"),
        ("queryNodes('i', 'a', {limit: -1})", "Limit must be"),
        ("queryNodes('i', 'a', {analyzer: 'no'})", "Could not create fulltext analyzer: no"),
    ):
        with pytest.raises(GraphError) as refused:
            graph.run(f"CALL db.index.fulltext.{call}")
        assert (refused.value.code, part in refused.value.message) == (FAILED, True), call
    for config, code in (
        ("`fulltext.analyzer`: 'no'", "Statement.ArgumentError"),
        ("`fulltext.analyzer`: 3", "General.InvalidArguments"),
        ("foo: 3", "General.InvalidArguments"),
        ("foo: 'a'", "Statement.ArgumentError"),
    ):
        with pytest.raises(GraphError) as refused:
            Graph(f"{INDEX} OPTIONS {{indexConfig: {{{config}}}}}")
        assert refused.value.code == f"Neo.ClientError.{code}"


CASED_TEXTS, CASED_QUERIES, *CASED_ANSWERS = lines(__file__, "fulltext_case.tsv")


@pytest.mark.parametrize("answers", CASED_ANSWERS, ids=lambda answers: answers[0])
def test_case_is_folded_as_by_lucene(answers: list[str]) -> None:
    analyzer, *expected = answers
    graph = Graph(f"{INDEX} OPTIONS {{indexConfig: {{`fulltext.analyzer`: '{analyzer}'}}}}")
    graph.run("UNWIND range(0, size($t) - 1) AS i CREATE (:F {id: i, t: $t[i]})", t=CASED_TEXTS)
    for query, wanted in zip(CASED_QUERIES, expected, strict=True):
        found = ",".join(map(str, sorted(ids(graph, query)))) or "-"
        assert wanted in (found, "?"), query


def test_analyzers() -> None:
    for analyzer, query, found in (
        ("english", "run", [9]),
        ("english", "the", []),
        ("english", "easily", [9]),
        ("standard", "the", []),
        ("standard-folding", "grusse", [5]),
        ("cjk", "京都", [4]),
        ("cjk", "東京", [4]),
        ("german", "straßen", [5]),
        ("simple", "cd", [10]),
        ("keyword", "fox", [6]),
        ("whitespace", "Ada", [8]),
        ("url_or_email", '"user@example.com"', [2]),
    ):
        options = f" OPTIONS {{indexConfig: {{`fulltext.analyzer`: '{analyzer}'}}}}"
        graph = graph_of("CREATE FULLTEXT INDEX i FOR (n:F) ON EACH [n.t]" + options)
        assert ids(graph, query) == found, analyzer
    listed = Graph().column("CALL db.index.fulltext.listAvailableAnalyzers() YIELD analyzer")
    assert {"standard-no-stop-words", "french", "cjk"} < set(listed)


def test_relationships_and_how_the_index_is_shown() -> None:
    graph = Graph()
    graph.run("CREATE FULLTEXT INDEX $n IF NOT EXISTS FOR ()-[r:R|S]-() ON EACH [r.t]", n="r")
    graph.run("CREATE (a)-[:R {t: 'a fox'}]->(b)-[:S {t: 'fox'}]->(a)-[:T {t: 'fox'}]->(b)")
    call = "CALL db.index.fulltext.queryRelationships('r', 'fox') YIELD relationship AS r"
    assert graph.column(f"{call} RETURN type(r)") == ["S", "R"]
    shown = "SHOW FULLTEXT INDEXES YIELD labelsOrTypes, properties, options"
    config = {
        "fulltext.analyzer": "standard-no-stop-words",
        "fulltext.eventually_consistent": False,
    }
    row = (["R", "S"], ["t"], {"indexConfig": config, "indexProvider": "fulltext-1.0"})
    assert graph.run(shown) == [row]
    assert Graph(graph.value("SHOW INDEXES YIELD createStatement")).run(shown) == [row]


def test_a_search_sees_what_its_transaction_sees() -> None:
    graph = graph_of()
    other = graph.fork()
    other.run("MATCH (n:F {id: 6}) SET n.t = 'a wolf'")
    other.run("MATCH (n {id: 7}) DELETE n")
    other.run("MATCH (n {id: 0}) REMOVE n:F")
    other.run("CREATE (:G:F {id: 7, t: 'new fox'})")
    other.run("MATCH (n:H) SET n:G")
    assert sorted(ids(graph, "fox")) == [0, 6, 7, 101]
    assert sorted(ids(other, "fox")) == [7, 101, 103]
    assert ids(other, "wolf") == [6] and ids(graph, "wolf") == []
    restored = graph.fork()
    restored.root = read_snapshot(write_snapshot(other.root))
    assert digest(restored.root) == other.digest() == digest(other.replayed())
    assert sorted(ids(restored, "fox")) == [7, 101, 103]


@pytest.mark.not_randomized
def test_a_limit_changes_nothing_about_the_best(monkeypatch: pytest.MonkeyPatch) -> None:
    """Texts that have common words alone are passed over, unless the caller wants more."""
    monkeypatch.setattr(fulltext, "_COMMON", 1)
    rng = random.Random(4)
    words = [f"w{int(rng.paretovariate(0.6)) % 60}" for _ in range(4_000)]
    texts = [" ".join(words[row : row + rng.randint(2, 9)]) for row in range(0, 3_960, 9)]
    graph = Graph("CREATE FULLTEXT INDEX i FOR (n:A) ON EACH [n.a, n.b]")
    graph.run(
        "UNWIND range(0, size($t) - 1) AS i CREATE (:A {id: i, a: $t[i], b: $t[-i]})", t=texts
    )
    runs, run = [], fulltext._FulltextSearch.run
    monkeypatch.setattr(
        fulltext._FulltextSearch, "run", lambda *given: runs.append(1) or run(*given)
    )
    for _ in range(2):
        for query in (
            "w1",
            "w1 w1",
            "w1 w17",
            "w1 w2 w9",
            "w9^3 w1 OR a:w5",
            "(w3 w4)^2 w1",
            "w1 w50 w51 w52",
        ):
            best = graph.run(ASK, q=query, o={})
            runs.clear()
            for limit in (1, 3, 200):
                assert graph.run(ASK, q=query, o={"limit": limit}) == best[:limit], (query, limit)
            assert not runs, query
        graph.run("MATCH (n:A) WHERE n.b CONTAINS 'w1' AND n.id % 5 > 0 DELETE n")
    info = graph.root.schema.indexes["i"].info
    found = [fulltext.find_texts(graph.root, info, "w1 w9", bool, wanted=n) for n in (1, None)]
    beyond, whole = ([hit for batch in each for hit in batch.numbers] for each in found)
    assert beyond == whole


def test_an_index_on_all_properties_sees_what_each_root_has() -> None:
    graph = Graph("CREATE FULLTEXT INDEX i FOR (n:A) ON EACH [n.`*`]")
    graph.run("UNWIND range(1, 30) AS i CREATE (:A {id: i, t: 'fox ' + i, u: ['dog', 'x' + i]})")
    other = graph.fork()
    other.run("MATCH (n:A {id: 3}) SET n.t = null, n.late = 'fox'")
    other.run("MATCH (n:A {id: 4}) SET n.t = 'wolf'")
    assert len(ids(graph, "t:fox")) == 30 and len(ids(graph, "u:fox")) == 0
    assert len(ids(other, "t:fox")) == 28 and ids(other, "late:fox") == [3]
    for root in (read_snapshot(write_snapshot(other.root)), other.replayed()):
        other.root = root
        assert len(ids(other, "fox")) == 29 and ids(other, "+x5 +t:5") == [5]


def test_a_pattern_that_would_fill_the_memory_is_refused():
    graph = Graph("CREATE FULLTEXT INDEX i FOR (n:A) ON EACH [n.a]")
    with pytest.raises(GraphError, match="repetitions expanded"):
        graph.run("CALL db.index.fulltext.queryNodes('i', '/((a{999}){999}){999}/')")
