"""The gateway's side of the servers: who lives and leads, and how a request gets there."""
