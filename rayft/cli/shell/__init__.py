"""``rayft shell``: type Cypher and see the answers, or run scripts."""
