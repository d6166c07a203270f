"""langchain-neo4j: a graph from documents, its schema, and search by vectors, words and both."""

import sys

from langchain_core.documents import Document
from langchain_core.embeddings import Embeddings
from langchain_neo4j import Neo4jGraph, Neo4jVector
from langchain_neo4j.graphs.graph_document import GraphDocument, Node, Relationship
from words import TEXTS, embed


class Words(Embeddings):
    def embed_documents(self, texts: list[str]) -> list[list[float]]:
        return [embed(text) for text in texts]

    def embed_query(self, text: str) -> list[float]:
        return embed(text)


where = {"url": sys.argv[1], "username": "neo4j", "password": "password"}
documents = [Document(page_content=t, metadata={"n": n}) for n, t in enumerate(TEXTS)]

graph = Neo4jGraph(**where, enhanced_schema=True)
ann, acme = Node(id="ann", type="Person", properties={"age": 30}), Node(id="acme", type="Firm")
works = Relationship(source=ann, target=acme, type="WORKS_AT", properties={"since": 2020})
found = GraphDocument(nodes=[ann, acme], relationships=[works], source=documents[0])
graph.add_graph_documents([found, found], include_source=True, baseEntityLabel=True)
asked = (
    "MATCH (p:Person:__Entity__)-[r:WORKS_AT]->(f) RETURN p.id AS p, f.id AS f, r.since AS since"
)
assert graph.query(asked) == [{"p": "ann", "f": "acme", "since": 2020}]
graph.refresh_schema()
assert "(:Person)-[:WORKS_AT]->(:Firm)" in graph.get_schema, graph.get_schema

for search in ("vector", "hybrid"):
    names = {"index_name": f"{search}s", "keyword_index_name": "words", "search_type": search}
    store = Neo4jVector.from_documents(
        documents, Words(), **where, **names, node_label=f"Chunk{search}"
    )
    (best, _), _ = store.similarity_search_with_score("to mars", k=2)
    assert best.page_content == TEXTS[2], best
    if search == "vector":
        (near,) = store.similarity_search("cats chase", k=1, filter={"n": {"$gte": 1}})
        assert near.page_content == TEXTS[1], near
    again = Neo4jVector.from_existing_index(Words(), **where, **names)
    assert again.similarity_search("rockets", k=1)[0].page_content == TEXTS[2]
