"""The graph as arrays: subgraphs, samples of neighbourhoods, and random walks."""
