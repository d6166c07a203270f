"""neo4j-graphrag: its retrievers, and a pipeline that makes a graph of a text."""

import asyncio
import json
import sys
from typing import Any

from neo4j import GraphDatabase
from neo4j_graphrag.embeddings.base import Embedder
from neo4j_graphrag.experimental.pipeline.kg_builder import SimpleKGPipeline
from neo4j_graphrag.indexes import create_fulltext_index, create_vector_index, upsert_vectors
from neo4j_graphrag.llm import LLMInterface, LLMResponse
from neo4j_graphrag.retrievers import (
    HybridCypherRetriever,
    HybridRetriever,
    VectorCypherRetriever,
    VectorRetriever,
)
from words import DIMENSIONS, TEXTS, embed


class Words(Embedder):
    def embed_query(self, text: str) -> list[float]:
        return embed(text)


class Model(LLMInterface):
    """Finds Ann twice, which the pipeline has to notice."""

    def invoke(self, *arguments: Any, **options: Any) -> LLMResponse:
        people = [{"id": n, "label": "Person", "properties": {"name": "Ann"}} for n in "01"]
        firm = {"id": "2", "label": "Firm", "properties": {"name": "Acme"}}
        works = [
            {"type": "WORKS_AT", "start_node_id": n, "end_node_id": "2", "properties": {}}
            for n in "01"
        ]
        return LLMResponse(content=json.dumps({"nodes": [*people, firm], "relationships": works}))

    async def ainvoke(self, *arguments: Any, **options: Any) -> LLMResponse:
        return self.invoke()


driver = GraphDatabase.driver(sys.argv[1])
driver.execute_query("UNWIND $texts AS text CREATE (:Text {text: text})", texts=list(TEXTS))
create_vector_index(driver, "near", "Text", "vector", DIMENSIONS, "cosine")
create_fulltext_index(driver, "words", "Text", ["text"])
rows = driver.execute_query("MATCH (t:Text) RETURN elementId(t), t.text").records
upsert_vectors(driver, [id for id, _ in rows], "vector", [embed(text) for _, text in rows])
read = "RETURN node.text AS text"
for retriever in (
    VectorRetriever(driver, "near", Words(), return_properties=["text"]),
    VectorCypherRetriever(driver, "near", read, Words()),
    HybridRetriever(driver, "near", "words", Words(), return_properties=["text"]),
    HybridCypherRetriever(driver, "near", "words", read, Words()),
):
    (item,) = retriever.search(query_text="rockets mars", top_k=1).items
    assert TEXTS[2] in item.content, item

pipeline = SimpleKGPipeline(
    llm=Model("none"),
    driver=driver,
    embedder=Words(),
    schema={"node_types": ["Person", "Firm"], "relationship_types": ["WORKS_AT"]},
    from_pdf=False,
    on_error="RAISE",
)
asyncio.run(pipeline.run_async(text="Ann works at Acme."))
asked = "MATCH (p:Person)-[r:WORKS_AT]->(f:Firm) RETURN p.name, f.name, count(r)"
assert [r.values() for r in driver.execute_query(asked).records] == [["Ann", "Acme", 1]]
assert driver.execute_query("MATCH (c:Chunk) RETURN size(c.embedding)").records[0][0] == DIMENSIONS
