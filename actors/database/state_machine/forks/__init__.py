"""The state machine's work on forks of a database's graph: its branches, and its past states."""
