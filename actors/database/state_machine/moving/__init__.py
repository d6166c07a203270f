"""A server's side of moving a database between groups: sending and receiving its blocks."""
