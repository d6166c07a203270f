"""Cypher's functions and aggregates, with one file for each family."""
