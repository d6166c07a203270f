"""Maps an import's tables to a graph: the mapping model, its inference, and mapping files."""
