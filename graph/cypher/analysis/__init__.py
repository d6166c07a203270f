"""Semantic analysis: checks the scopes and types of a parsed query."""
