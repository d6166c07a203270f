"""Restores a backup through the log: its graph, its branches, and other state such as users."""
