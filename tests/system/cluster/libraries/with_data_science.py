"""Neo4j's ``graphdatascience``, version 1 or 2: project, run each algorithm in each mode, drop."""

import re
import sys
import warnings

import graphdatascience
import pandas
from graphdatascience import GraphDataScience

warnings.simplefilter("error", RuntimeWarning)  # such as "Unable to get progress"
FIRST = graphdatascience.__version__.startswith("1.")
gds = GraphDataScience(sys.argv[1])


def spelled(name):
    """A name of GDS as this version of the client has it."""
    return name if FIRST else re.sub("[A-Z]+", lambda found: f"_{found[0].lower()}", name)


def call(function, *arguments, **options):
    return function(*arguments, **{spelled(name): value for name, value in options.items()})


def field(result, name):
    return result[spelled(name)]


def endpoint(path):
    found = gds
    for name in path.split("."):
        found = getattr(found, spelled(name))
    return found


def count(pattern):
    return gds.run_cypher(f"MATCH {pattern} RETURN count(*) AS n")["n"][0]


# Two cliques of five, joined by one relationship.
gds.run_cypher("UNWIND range(0, 9) AS i CREATE (:Town {i: i, place: [1.0 + i / 5, 0.1 * i]})")
gds.run_cypher(
    "MATCH (a:Town), (b:Town) WHERE a.i < b.i AND (a.i / 5 = b.i / 5 OR [a.i, b.i] = [4, 5]) "
    "CREATE (a)-[:ROAD {km: 1.0 + a.i}]->(b)"
)
first, last = (
    gds.find_node_id(["Town"], {"i": i}) if FIRST else gds.util.find_node_id(["Town"], {"i": i})
    for i in (0, 9)
)
nodes = {"Town": {"properties": ["place"]}}
roads = {"ROAD": {"orientation": "UNDIRECTED", "properties": ["km"]}}
assert field(gds.graph.project.estimate(nodes, roads), "relationshipCount") == 42
graph, made = (gds.graph.project if FIRST else gds.graph.project.native)("towns", nodes, roads)
assert (field(made, "nodeCount"), graph.relationship_count(), graph.exists()) == (10, 42, True)
assert graph.node_labels() == ["Town"] and graph.degree_distribution()["max"] == 5
assert len(gds.graph.list()) == 1 and graph.density() == 42 / 90

WEIGHTED = {"relationshipWeightProperty": "km"}
ON_ROADS = {"relationshipTypes": ["ROAD"]}
# The names in both versions, and further options.
OF_NODES = [
    ("degree", "degreeCentrality", WEIGHTED),
    ("pageRank", "pageRank", {"scaler": "MinMax", "sourceNodes": [first]}),
    ("betweenness", "betweennessCentrality", {}),
    ("closeness", "closenessCentrality", {}),
    ("wcc", "wcc", {}),
    ("scc", "scc", {}),
    ("louvain", "louvain", {}),
    ("leiden", "leiden", {"includeIntermediateCommunities": True, "randomSeed": 7}),
    ("labelPropagation", "labelPropagation", {}),
    ("triangleCount", "triangleCount", {}),
    ("localClusteringCoefficient", "localClusteringCoefficient", {}),
    ("kcore", "kCoreDecomposition", {}),
    ("fastRP", "fastRP", {"embeddingDimension": 8}),
]
for name, newer, options in OF_NODES:
    path = name if FIRST else newer
    assert len(call(endpoint(f"{path}.stream"), graph, **options)) == 10, name
    assert field(call(endpoint(f"{path}.stats"), graph, **options), "computeMillis") >= 0
    for mode in ("mutate", "write"):
        done = call(endpoint(f"{path}.{mode}"), graph, **{f"{mode}Property": name}, **options)
        assert field(done, "nodePropertiesWritten") == 10, name
    assert count(f"(n:Town) WHERE n.{name} IS NOT NULL") == 10
    sized = {key: value for key, value in options.items() if key == "embeddingDimension"}
    estimate = endpoint(f"{path}.stream.estimate" if FIRST else f"{path}.estimate")
    assert field(call(estimate, graph, **sized), "bytesMin") > 0
assert field(call(gds.louvain.stats, graph), "communityCount") == 2

# Likewise, and how many rows the mode stream gives.
OF_RELATIONSHIPS = [
    ("nodeSimilarity", "nodeSimilarity", {"topK": 1}, 10),
    ("knn", "knn", {"nodeProperties": ["fastRP", "place"], "topK": 2}, 20),
    ("shortestPath.dijkstra", "shortestPath.dijkstra", {"targetNodes": [last]}, 1),
    ("allShortestPaths.dijkstra", "allShortestPaths.dijkstra", {}, 10),
    ("shortestPath.yens", "shortestPath.yens", {"targetNode": last, "k": 3}, 3),
]
for name, newer, options, rows in OF_RELATIONSHIPS:
    path, type_name, of_paths = name if FIRST else newer, name.replace(".", "_"), "." in name
    options = options | ({"sourceNode": first} if of_paths else {})
    estimate = endpoint(f"{path}.stream.estimate" if FIRST else f"{path}.estimate")
    assert field(call(estimate, graph, **options), "bytesMin") > 0
    options |= ON_ROADS | (WEIGHTED if of_paths else {})
    assert len(call(endpoint(f"{path}.stream"), graph, **options)) == rows, name
    if not of_paths:
        assert field(call(endpoint(f"{path}.stats"), graph, **options), "similarityPairs") == rows
    for mode in ("mutate", "write"):
        targets = {f"{mode}RelationshipType": type_name}
        targets |= {} if of_paths else {f"{mode}Property": "score"}
        done = call(endpoint(f"{path}.{mode}"), graph, **targets, **options)
        assert field(done, "relationshipsWritten") == rows, name
    assert count(f"()-[:{type_name}]->()") == rows

properties = endpoint("graph.nodeProperties")
assert set(properties.stream(graph, ["wcc", "degree"])["nodeId"]) >= {first, last}
assert field(endpoint("graph.nodeProperties.write")(graph, ["kcore"]), "propertiesWritten") == 10
endpoint("graph.nodeProperties.drop")(graph, ["kcore"])
assert len(gds.graph.relationships.stream(graph, ["knn"])) == 20
written = (gds.graph.relationship if FIRST else gds.graph.relationships).write(graph, "knn")
assert field(written, "relationshipsWritten") == 20
assert endpoint("util.asNode")(first)["i"] == 0
assert endpoint("util.nodeProperty")(graph, first, "triangleCount") == 6
assert len(endpoint("listProgress")()) == 0

# Both versions send this in a transaction in read mode.
other, _ = (gds.graph.cypher.project if FIRST else gds.graph.project.cypher)(
    "MATCH (a:Town)-[r:ROAD]->(b) RETURN gds.graph.project($name, a, b, "
    "{relationshipProperties: r {.km}})",
    name="roads",
)
assert other.relationship_count() == 21
built = gds.graph.construct(
    "frames",
    pandas.DataFrame({"nodeId": [1, 2, 3], "labels": "N", "size": [0.5, 1.5, 2.5]}),
    pandas.DataFrame({"sourceNodeId": [1, 2], "targetNodeId": [2, 3], "relationshipType": "R"}),
)
assert field(gds.wcc.stats(built), "componentCount") == 1
gds.graph.drop(other)
for each in (graph, built):
    each.drop()
    assert not each.exists()
assert len(gds.graph.list()) == 0
