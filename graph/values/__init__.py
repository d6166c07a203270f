"""Values of the graph: nodes, relationships, paths, and columns of values."""

from rayft.graph.values.values import UUID, Node, NumberVector, Path, Relationship, Value

__all__ = ["UUID", "Node", "NumberVector", "Path", "Relationship", "Value"]
