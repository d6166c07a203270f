"""llama-index: its property graph store, written, searched and read back."""

import sys

from llama_index.core.graph_stores.types import ChunkNode, EntityNode, Relation
from llama_index.core.vector_stores.types import VectorStoreQuery
from llama_index.graph_stores.neo4j import Neo4jPropertyGraphStore
from words import embed

store = Neo4jPropertyGraphStore(username="neo4j", password="password", url=sys.argv[1])
ann = EntityNode(name="ann", label="PERSON", properties={"age": 30}, embedding=embed("ann"))
acme = EntityNode(name="acme", label="FIRM", embedding=embed("acme"))
chunk = ChunkNode(text="ann works at acme", id_="chunk", embedding=embed("works"))
works = Relation(label="WORKS_AT", source_id=ann.id, target_id=acme.id, properties={"since": 2020})
for _ in range(2):  # the second time all of it is there
    store.upsert_nodes([ann, acme, chunk])
    store.upsert_relations([works])
assert [node.properties["age"] for node in store.get(ids=[ann.id])] == [30]
(triplet,) = store.get_triplets(entity_names=["ann"])
assert (triplet[0].label, triplet[1].label, triplet[2].name) == ("PERSON", "WORKS_AT", "acme")
assert len(store.get_rel_map([ann], depth=1)) == 1
(near,), _ = store.vector_query(VectorStoreQuery(query_embedding=embed("ann"), similarity_top_k=1))
assert near.name == "ann"
assert "(:PERSON)-[:WORKS_AT]->(:FIRM)" in store.get_schema_str(refresh=True)
store.delete(entity_names=["ann"])
assert store.get(ids=[ann.id]) == []
