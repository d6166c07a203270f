"""Stores a root as immutable blocks of plain arrays, and opens roots that read them in place."""
