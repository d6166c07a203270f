"""Reads a part of the graph as arrays."""
