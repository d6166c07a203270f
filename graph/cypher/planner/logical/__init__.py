"""Brings the clauses of a query into one form for each meaning, before any operator is chosen."""
