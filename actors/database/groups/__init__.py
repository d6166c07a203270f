"""Several Raft groups in one cluster: managing them, and replicating their shared state."""
