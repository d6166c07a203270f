"""What keeps open transactions apart: locks, conflict keys, and read refreshing."""
