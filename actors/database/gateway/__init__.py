"""The gateway actor: Bolt clients, routing to the leader, HTTP pages and metrics."""
