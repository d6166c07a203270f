"""LightRAG: a document becomes a graph, which a later start of the program must find again.

Arguments: the address, a directory for LightRAG's own files, and "insert" or "find". The last line
of the output names the database that it has used; "None" is the default one.
"""

import asyncio
import os
import sys
from typing import Any

import loopback_only  # noqa: F401
import numpy as np
from words import DIMENSIONS, embed

os.environ.update(NEO4J_URI=sys.argv[1], NEO4J_USERNAME="neo4j", NEO4J_PASSWORD="password")

from lightrag import LightRAG, QueryParam
from lightrag.utils import EmbeddingFunc, Tokenizer

EXTRACTED = """entity<|#|>Ada<|#|>person<|#|>Ada wrote the first program.
entity<|#|>Engine<|#|>artifact<|#|>The engine of Babbage.
relation<|#|>Ada<|#|>Engine<|#|>programming<|#|>Ada programmed the engine.
<|COMPLETE|>"""


class Letters:
    def encode(self, text: str) -> list[int]:
        return list(map(ord, text))

    def decode(self, tokens: list[int]) -> str:
        return "".join(map(chr, tokens))


async def model(prompt: str, **options: Any) -> str:
    return EXTRACTED


async def vectors(texts: list[str]) -> Any:
    return np.array([embed(text) for text in texts])


async def main(directory: str, job: str) -> None:
    rag = LightRAG(
        working_dir=directory,
        graph_storage="Neo4JStorage",
        llm_model_func=model,
        embedding_func=EmbeddingFunc(embedding_dim=DIMENSIONS, func=vectors),
        tokenizer=Tokenizer("letters", Letters()),
    )
    await rag.initialize_storages()
    if job == "insert":
        await rag.ainsert("Ada programmed the engine of Babbage.")
    labels = await rag.get_graph_labels()
    assert labels == ["Ada", "Engine"], labels
    asked = QueryParam(
        mode="local", only_need_context=True, ll_keywords=["Ada"], enable_rerank=False
    )
    context = await rag.aquery("What did Ada do?", asked)
    assert "Ada programmed the engine." in context, context
    database = rag.chunk_entity_relation_graph._DATABASE
    await rag.finalize_storages()
    print(database)


asyncio.run(main(*sys.argv[2:]))
