"""Neo4j's HTTP Query API, and the page for browsers."""
