"""Transaction isolation: locks, conflict keys, and read refreshing."""
