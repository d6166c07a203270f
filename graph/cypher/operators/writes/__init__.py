"""The operators that change the graph."""
