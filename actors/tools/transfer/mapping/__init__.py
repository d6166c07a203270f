"""Maps an import's tables to a graph: the model, its proposal, and its file."""
