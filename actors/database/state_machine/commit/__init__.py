"""The way of every write on the leader, from its request to its log entry (``DESIGN.md``)."""
