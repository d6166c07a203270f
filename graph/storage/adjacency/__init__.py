"""Adjacency lists: each node's relationships and neighbours (see ``../DESIGN.md``)."""

from rayft.graph.storage.adjacency.flat import FlatLists
from rayft.graph.storage.adjacency.lists import Adjacency, Incident
from rayft.graph.storage.adjacency.runs import Edges, Selection
from rayft.graph.storage.adjacency.topology import Topology
from rayft.graph.storage.base.distinct import spans

__all__ = ["Adjacency", "Edges", "FlatLists", "Incident", "Selection", "Topology", "spans"]
