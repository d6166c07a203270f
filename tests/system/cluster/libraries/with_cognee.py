"""cognee: each dataset gets a database, is searched by itself, and takes its database with it.

Arguments: the address, and a directory for cognee's own files.
"""

import asyncio
import os
import sys
from importlib.util import find_spec
from typing import Any

import loopback_only  # noqa: F401
import neo4j
from words import DIMENSIONS, embed

os.environ.update(
    TELEMETRY_DISABLED="1",
    LITELLM_LOCAL_MODEL_COST_MAP="True",
    # LiteLLM ships the tables that tiktoken would fetch.
    TIKTOKEN_CACHE_DIR=find_spec("litellm").origin.replace(
        "__init__.py", "litellm_core_utils/tokenizers"
    ),
    HF_HUB_OFFLINE="1",
    COGNEE_SKIP_CONNECTION_TEST="true",
    COGNEE_LOGS_DIR=f"{sys.argv[2]}/logs",
    DATA_ROOT_DIRECTORY=f"{sys.argv[2]}/data",
    SYSTEM_ROOT_DIRECTORY=f"{sys.argv[2]}/system",
    CACHE_ROOT_DIRECTORY=f"{sys.argv[2]}/cache",
    ENABLE_BACKEND_ACCESS_CONTROL="true",
    GRAPH_DATABASE_PROVIDER="neo4j",
    GRAPH_DATASET_DATABASE_HANDLER="neo4j",
    GRAPH_DATABASE_URL=sys.argv[1],
    GRAPH_DATABASE_USERNAME="neo4j",
    GRAPH_DATABASE_PASSWORD="password",
    LLM_API_KEY="none",
    LLM_ENDPOINT="http://127.0.0.1:9",  # no model is asked
    EMBEDDING_ENDPOINT="http://127.0.0.1:9",
    EMBEDDING_DIMENSIONS=str(DIMENSIONS),
)

import cognee
from cognee.infrastructure.databases.vector.embeddings.EmbeddingGateway import (
    EmbeddingGateway,
)
from cognee.infrastructure.llm.LLMGateway import LLMGateway

FACTS = {"pets": ("cats", "chase", "mice"), "space": ("rockets", "reach", "mars")}


async def model(text_input: str, system_prompt: str, response_model: Any, **options: Any) -> Any:
    if "nodes" not in response_model.model_fields:
        return response_model(summary=text_input, description=text_input)
    one, verb, other = next(fact for fact in FACTS.values() if fact[0] in text_input)
    return response_model(
        nodes=[{"id": n, "name": n, "type": "Thing", "description": n} for n in (one, other)],
        edges=[{"source_node_id": one, "target_node_id": other, "relationship_name": verb}],
    )


async def vectors(self: Any, text: list[str]) -> list[list[float]]:
    return [embed(one) for one in text]


LLMGateway.acreate_structured_output = staticmethod(model)
EmbeddingGateway.embed_text = vectors


def entities(driver: neo4j.Driver) -> list[list[str]]:
    """The names of the entities in each of cognee's databases."""
    shown = "SHOW DATABASES YIELD name WHERE name STARTS WITH 'cognee' RETURN DISTINCT name"
    query = "MATCH (e:Entity) RETURN e.name ORDER BY e.name"
    return sorted(
        [entity for (entity,) in driver.execute_query(query, database_=name).records]
        for (name,) in driver.execute_query(shown).records
    )


async def main(driver: neo4j.Driver) -> None:
    for dataset, fact in FACTS.items():
        await cognee.add(" ".join(fact), dataset_name=dataset)
        await cognee.cognify([dataset])
    assert entities(driver) == [["cats", "mice"], ["mars", "rockets"]], entities(driver)
    search = {"query_type": cognee.SearchType.GRAPH_COMPLETION, "only_context": True}
    found = str(await cognee.search("what do cats do?", datasets=["pets"], **search))
    assert "mice" in found and "mars" not in found, found
    pets = next(one for one in await cognee.datasets.list_datasets() if one.name == "pets")
    await cognee.datasets.empty_dataset(pets.id)
    assert entities(driver) == [["mars", "rockets"]], entities(driver)


with neo4j.GraphDatabase.driver(sys.argv[1], telemetry_disabled=True) as connected:
    asyncio.run(main(connected))
