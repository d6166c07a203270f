"""Rows that do not fit in memory: one external sort, and the grouping and joins built on it."""
