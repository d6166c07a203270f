"""Several Raft groups in one cluster: their statements, and the copies of what they share."""
