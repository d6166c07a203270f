"""Plans the patterns of a MATCH: the start node, the join order, and the selection of paths."""
