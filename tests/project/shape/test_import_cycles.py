"""No modules import each other in a cycle. Imports in functions and for annotations count, too."""

import re
from pathlib import Path

import networkx

ROOT = Path(__file__).parents[3]
IMPORT = re.compile(
    r"^ *(?:from rayft\.([\w.]+) import (\([^)]*\)|.*)|import rayft\.([\w.]+))", re.M
)

# The modules that earlier ones may import in a function or for annotations, each with its reason.
BACK_REFERENCES = {
    "actors.database.execution.databases": "a database notes its changes in the set that holds it",
    "actors.database.gateway.cluster.caller": "a write of shared state publishes it by more writes",
    "actors.database.gateway.cluster.delivery": "the locator holds the deliveries that ask it",
    "actors.database.state_machine.commit.writer": "a replica's upgrade proposes entries by it",
    "actors.database.state_machine.replica": "it calls the handlers of entries, which change it",
    "handle.database": "its mixins and their helpers name the handle in annotations",
    "actors.upgrade.zones.leader": "an upgrade holds the migration that reads its progress",
    "graph.cypher.operators.writes.statement_writer": "an execution holds its writer",
    "graph.cypher.parser.expressions": "the grammar is recursive",
    "graph.cypher.parser.expressions.operands": "the grammar is recursive",
    "graph.cypher.parser.parser": "the grammar is recursive",
    "graph.cypher.syntax.labels": "the syntax tree is recursive",
    "graph.cypher.syntax.patterns": "the syntax tree is recursive",
    "graph.cypher.syntax.statements": "the syntax tree is recursive",
    "graph.engine": "a transaction refers to the engine that began it",
    "graph.storage.index.entries": "a schema holds indexes, which hold their definitions",
    "transfer.mapping.recorded_table": "a table holds its record, which is compared with tables",
}


def import_graph():
    """An edge for each import. It is ``deferred`` unless an import stands at the top level."""
    paths = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts)
        .removeprefix("rayft.")
        .removesuffix(".__init__"): path
        for package in ("actors", "bolt", "graph", "rayft")
        for path in (ROOT / package).rglob("*.py")
        if path != ROOT / "rayft/_lazy_modules.py"
    }
    graph = networkx.DiGraph()
    for module, path in paths.items():
        for found in IMPORT.finditer(path.read_text("utf-8")):
            source = found[1] or found[3]
            for name in re.findall(r"(\w+)(?: as \w+)?", found[2] or "_"):
                target = f"{source}.{name}" if f"{source}.{name}" in paths else source
                is_deferred = found[0].startswith(" ")
                if not (is_deferred and graph.has_edge(module, target)):
                    graph.add_edge(module, target, deferred=is_deferred)
    return graph


def cycles(graph):
    return [group for group in networkx.strongly_connected_components(graph) if len(group) > 1]


def test_only_the_listed_references_close_a_cycle():
    graph = import_graph()
    assert set(BACK_REFERENCES) <= set().union(*cycles(graph)), "an exception is no longer needed"
    allowed = graph.in_edges(BACK_REFERENCES, data="deferred")
    graph.remove_edges_from([(module, target) for module, target, deferred in allowed if deferred])
    assert cycles(graph) == []
