"""graphiti-core: facts with their times, searched by vectors and words together."""

import asyncio
import os
import sys
from datetime import UTC, datetime
from typing import Any

import loopback_only  # noqa: F401
from words import DIMENSIONS, embed

os.environ.update(EMBEDDING_DIM=str(DIMENSIONS), GRAPHITI_TELEMETRY_ENABLED="false")

from graphiti_core import Graphiti
from graphiti_core.cross_encoder.client import CrossEncoderClient
from graphiti_core.driver.neo4j_driver import Neo4jDriver
from graphiti_core.edges import EntityEdge
from graphiti_core.embedder.client import EmbedderClient
from graphiti_core.llm_client import LLMClient, LLMConfig, LLMRuntime, LLMTransport
from graphiti_core.nodes import EntityNode, EpisodeType, EpisodicNode


class Words(EmbedderClient):
    async def create(self, input_data: Any) -> list[float]:
        return embed(input_data if isinstance(input_data, str) else input_data[0])

    async def create_batch(self, input_data_list: list[str]) -> list[list[float]]:
        return [embed(text) for text in input_data_list]


class Model(LLMClient):
    """Finds no fact that contradicts another."""

    async def _generate_response(self, *arguments: Any, **options: Any) -> dict[str, Any]:
        return {}


class Order(CrossEncoderClient):
    async def rank(self, query: str, passages: list[str]) -> list[tuple[str, float]]:
        return [(passage, 1.0) for passage in passages]


async def main() -> None:
    now = datetime.now(UTC)
    graph = Graphiti(
        Neo4jDriver(sys.argv[1], "neo4j", "password"),
        llm_runtime=LLMRuntime(LLMTransport(Model(LLMConfig(api_key="none"))).model("fake")),
        embedder=Words(),
        cross_encoder=Order(),
    )
    await graph.build_indices_and_constraints()
    common = {"group_id": "people", "created_at": now}
    ann = EntityNode(name="Ann", labels=["Person"], **common)
    acme = EntityNode(name="Acme", labels=["Firm"], **common)
    fact = EntityEdge(
        source_node_uuid=ann.uuid,
        target_node_uuid=acme.uuid,
        name="WORKS_AT",
        fact="Ann works at Acme",
        valid_at=now,
        **common,
    )
    await graph.add_triplet(ann, fact, acme)
    for order in ({}, {"reranker": "node_distance", "center_node_uuid": ann.uuid}):
        found = await graph.search("who works", group_ids=["people"], **order)
        assert [edge.fact for edge in found.edges] == ["Ann works at Acme"], found
    episode = EpisodicNode(
        name="talk",
        source=EpisodeType.text,
        source_description="a talk",
        content="Ann works at Acme.",
        valid_at=now,
        **common,
    )
    await graph.nodes.episode.save(episode)
    (kept,) = await graph.retrieve_episodes(now, group_ids=["people"])
    assert kept.content == episode.content
    await graph.close()


asyncio.run(main())
