"""The commit path on the leader, from a write's request to its log entry (``DESIGN.md``)."""
