"""DUMP DATABASE, as in Memgraph: statements that create the graph, its indexes and constraints."""

from collections.abc import Iterator
from typing import Final

from rayft.graph.cypher.parser.graph_script import GraphScript
from rayft.graph.cypher.runtime.procedure import Call
from rayft.graph.library.procedures.ttl_commands import ttl_statements
from rayft.graph.storage.reading.interface import GraphReads, scan_pages
from rayft.graph.storage.ttl import is_running
from rayft.graph.values.vector import Chunk, Kind, Vector

# The number of nodes or relationships that are read at a time.
_PAGE: Final = 256  # tuning only; tests vary it from 1 to 16


def dump_database(call: Call, schema: list[str]) -> Iterator[Chunk]:
    """Yield one row for each statement, lazily.

    ``schema``: statements that create the indexes and constraints.
    """
    for statement in _statements(call, schema):
        call.budget.check()
        yield Chunk({"QUERY": Vector.objects([f"{statement};"], Kind.STRING)}, 1)


def _statements(call: Call, schema: list[str]) -> Iterator[str]:
    root: GraphReads = call.root
    script = GraphScript()
    # The TTL statements come last if TTL is running, and first if it is stopped. Either way nothing
    # expires while the dump is being restored.
    ttl = ttl_statements(root.schema)
    runs = is_running(root.schema)
    yield from () if runs else ttl
    yield from script.begin()
    for ids in scan_pages(root.scan_nodes, None, _PAGE, call.budget.check):
        for node in root.nodes(ids):
            yield from script.node(node.id, node.labels, node.properties)
    for ids in scan_pages(root.scan_relationships, None, _PAGE, call.budget.check):
        for found in root.relationships(ids):
            yield from script.relationship(found.start, found.end, found.type, found.properties)
    yield from script.finish(schema)
    yield from ttl if runs else ()
