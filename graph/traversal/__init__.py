"""Searches of the graph, which Cypher, APOC and the algorithms share (see ``DESIGN.md``)."""
