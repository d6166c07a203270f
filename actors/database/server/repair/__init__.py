"""Keeps a server's files sound and small while it serves: repair, free space, and erasure."""
