"""Self-loops and parallel relationships count as in GDS. The values are those of GDS 2.13."""

import pytest
from gds_support import Database

pytestmark = [pytest.mark.randomized, pytest.mark.fixed_ids]

# Source, target and weight.
RELATIONSHIPS = [(0, 0, 1), (0, 1, 2), (0, 1, 2), (0, 2, 2), (1, 2, 1)]
RELATIONSHIPS += [(1, 3, 1), (2, 3, 1), (3, 0, 3), (3, 4, 1), (4, 4, 1)]
WEIGHTED = {"relationshipWeightProperty": "w"}
# The values of the nodes, or of the similar pairs, in the order of their ids.
CASES = [
    ("NATURAL", "betweenness", {}, [3.0, 1.333, 0.667, 6.0, 0.0]),
    ("NATURAL", "betweenness", WEIGHTED, [3.0, 1.333, 0.667, 6.0, 0.0]),
    ("NATURAL", "nodeSimilarity", {}, [0.333, 0.5]),
    ("NATURAL", "nodeSimilarity", {"degreeCutoff": 2, **WEIGHTED}, [0.2]),
    ("NATURAL", "degree", {}, [4.0, 2.0, 1.0, 2.0, 1.0]),
    ("UNDIRECTED", "betweenness", {}, [0.0, 0.0, 0.0, 3.0, 0.0]),
    ("UNDIRECTED", "betweenness", WEIGHTED, [0.0, 1.0, 0.5, 3.0, 0.0]),
    ("UNDIRECTED", "kcore", {}, [3, 3, 3, 3, 3]),
    ("UNDIRECTED", "localClusteringCoefficient", {}, [0.5, 1.0, 1.0, 0.5, 0.0]),
    ("UNDIRECTED", "triangleCount", {"maxDegree": 5}, [-1, 1, 1, 1, 0]),
    (
        "UNDIRECTED",
        "nodeSimilarity",
        {"similarityMetric": "COSINE"},
        [0.667, 0.667, 0.577, 0.577, 0.667, 0.577, 0.577, 0.577, 0.577],
    ),
]


@pytest.mark.parametrize(("orientation", "name", "configuration", "expected"), CASES)
def test_the_values_of_gds(orientation, name, configuration, expected):
    database = Database("UNWIND range(0, 4) AS i CREATE (:N {i: i})")
    database.run(
        "UNWIND $all AS r MATCH (a {i: r[0]}), (b {i: r[1]}) CREATE (a)-[:R {w: r[2]}]->(b)",
        all=[list(each) for each in RELATIONSHIPS],
    )
    database.run(
        "CALL gds.graph.project('g', 'N', {R: {orientation: $o, properties: 'w'}})", o=orientation
    )
    rows = sorted(database.tuples(f"CALL gds.{name}.stream('g', $c)", c=configuration))
    assert [round(row[-1], 3) for row in rows if len(row) == 2 or row[0] < row[1]] == expected


def with_a_loop(aggregation):
    """A loop of weight 3 at one end of a relationship of weight 1, projected as undirected."""
    database = Database("CREATE (a:N)-[:R {w: 3}]->(a)-[:R {w: 1}]->(:N)")
    database.run(
        "CALL gds.graph.project('g', 'N',"
        " {R: {orientation: 'UNDIRECTED', properties: {w: {aggregation: $a}}}})",
        a=aggregation,
    )
    return database


@pytest.mark.parametrize(
    ("aggregation", "loop"), [("NONE", 6), ("SUM", 6), ("COUNT", 2), ("MAX", 3), ("SINGLE", 3)]
)
def test_an_aggregation_merges_both_directions_of_a_loop(aggregation, loop):
    database = with_a_loop(aggregation)
    assert database.tuples("CALL gds.degree.stream('g', $c)", c=WEIGHTED) == [(0, loop + 1), (1, 1)]
    # So high a resolution leaves each node alone.
    ((modularity,),) = database.tuples(
        "CALL gds.leiden.stats('g', $c) YIELD modularity RETURN modularity",
        c={**WEIGHTED, "gamma": 50.0},
    )
    total = loop + 2
    assert modularity == pytest.approx(loop / total - 50 * ((loop + 1) ** 2 + 1) / total**2)


@pytest.mark.parametrize(("aggregation", "core", "triangles"), [("NONE", 2, -1), ("SUM", 1, 0)])
def test_a_merged_loop_is_one_relationship(aggregation, core, triangles):
    database = with_a_loop(aggregation)
    assert database.tuples("CALL gds.kcore.stream('g')")[0] == (0, core)
    assert database.tuples("CALL gds.triangleCount.stream('g', {maxDegree: 2})")[0] == (
        0,
        triangles,
    )
