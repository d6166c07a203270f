"""The gateway's implementation of Neo4j's HTTP Query API, and its page for browsers."""
