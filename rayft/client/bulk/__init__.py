"""Imports and writes of many rows through a handle: frames, NetworkX graphs, files."""
