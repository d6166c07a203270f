"""How the patterns of a MATCH are followed: from where, in which order, and which paths count."""
