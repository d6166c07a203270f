"""Parsers for individual clauses. Most of them rewrite their clause to simpler clauses."""
