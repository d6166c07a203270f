"""langchain-memgraph: a graph from documents, and its schema."""

import sys

from langchain_core.documents import Document
from langchain_memgraph.graphs.graph_document import GraphDocument, Node, Relationship
from langchain_memgraph.graphs.memgraph import MemgraphLangChain

GraphDocument.model_rebuild(_types_namespace={"Document": Document})
graph = MemgraphLangChain(url=sys.argv[1], username="", password="")
ann, acme = Node(id="ann", type="Person"), Node(id="acme", type="Firm")
works = Relationship(source=ann, target=acme, type="WORKS_AT")
found = GraphDocument(
    nodes=[ann, acme], relationships=[works], source=Document(page_content="Ann works at Acme.")
)
graph.add_graph_documents([found, found], include_source=True, baseEntityLabel=True)
asked = "MATCH (p:Person)-[r:WORKS_AT]->(f:Firm) RETURN p.id AS p, f.id AS f"
assert graph.query(asked) == [{"p": "ann", "f": "acme"}]
graph.refresh_schema()
assert "WORKS_AT" in graph.get_schema
