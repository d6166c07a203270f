"""Restoring a backup through the log: its graph, its branches, and what concerns no graph."""
