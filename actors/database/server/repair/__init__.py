"""Maintains a running server's files: repairs damage, frees disk space, and erases deleted data."""
