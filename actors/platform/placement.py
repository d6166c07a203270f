"""Pins an actor or a task to one Ray node."""

from typing import Any

from ray.util.scheduling_strategies import NodeAffinitySchedulingStrategy


def on_node(node: str) -> dict[str, Any]:
    """Ray's options that pin an actor or task to a node, even if that node has no free CPU."""
    return {
        "num_cpus": 0,
        # Request one byte of memory. Ray asks the creator's node to place an actor that needs a
        # resource. For any other actor, Ray 2.57 asks a random node, which may be dead or not know
        # this one yet.
        "memory": 1,
        "scheduling_strategy": NodeAffinitySchedulingStrategy(node, soft=False),
    }
