"""Operators for variable-length, quantified, shortest and weighted shortest paths."""
