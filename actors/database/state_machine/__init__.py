"""The replicated state: log entries applied to the graph, batches of writes, reads, restore."""
