"""The procedure library: built-in procedures, APOC, Memgraph's modules, and triggers."""
