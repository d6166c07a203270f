"""Spilling to disk: an external sort, and the grouping and joins that are built on it."""
