"""Copies the graph and the schema of a running Neo4j, Memgraph or Rayft."""
