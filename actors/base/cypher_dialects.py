"""The Cypher dialects. Where Neo4j and Memgraph differ, the dialect decides which one we follow."""

from typing import Final

NEO4J: Final = "neo4j"
MEMGRAPH: Final = "memgraph"
DIALECTS: Final = (NEO4J, MEMGRAPH)
