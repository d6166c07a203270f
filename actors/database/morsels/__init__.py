"""Parallel reads: runs a query's *morsels* (morsels) in threads, readers and other servers.

``DESIGN.md`` describes the protocol.
"""
