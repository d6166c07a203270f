"""The query planner, which turns syntax trees into plans, guided by statistics of the graph."""
